// Methods that the gateway implements itself. `scripts/lint-console.sh` generates the others from the .proto files.
declare namespace dfs {
  interface Methods {
    BeginUpload: [{ path: string; contentType: string }, { uploadId: string }];
    FinishUpload: [{ uploadId: string; ifVersion: string; digests: string }, { version: string }];
    NewLink: [
      {
        path: string;
        lifetimeMs: number;
        password: string;
        maxUses: number;
        upload?: { maxBytes: number; maxFiles: number };
      },
      { urlPath: string; expiresUnixMs: number },
    ];
    EndFolderLinks: [
      { path: string },
      { ended: number; kept: { path: string; user: string; why: string }[]; incomplete: string | null },
    ];
    PublishPath: [{ path: string }, { cid: string }];
    FindCid: [{ path: string }, { cid: string | null; current: boolean }];
  }
}

// vendor/diff.js is no module, and sets this.
declare const Diff: typeof import("diff");
