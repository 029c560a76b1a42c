// Methods that the gateway implements itself. `scripts/lint-console.sh` generates the others from the .proto files.
declare namespace dfs {
  type Advice = { reason?: string; summary?: string; steps?: { action: string }[] };
  type FileFailure = { path: string; code: string; message: string } & Advice;
  type EarlierFile = {
    path: string;
    version: string;
    size: number;
    unixMs: number;
    now: "same" | "changed" | "deleted";
  };
  type DeletedBy = { user?: string; firstVersion: string; lastVersion: string };
  type Deletion = Required<DeletedBy> & { files: number; firstUnixMs: number; lastUnixMs: number };
  type NodeProof = Record<"proven" | "wrong" | "absent" | "unanswered" | "moved", number> & {
    node: string;
    failures: { index: number; shard: number | null; outcome: string; reason: string }[];
  };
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
        allowShared?: boolean;
        details?: LinkDetails;
      },
      { linkId: string; urlPath: string; expiresUnixMs: number },
    ];
    EndFolderLinks: [
      { path: string },
      {
        ended: { path: string; user: string }[];
        kept: { path: string; user: string; why: string }[];
        endedGrants: { path: string; name: string }[];
        keptGrants: { path: string; name: string; why: string }[];
        incomplete: string | null;
      },
    ];
    PublishPath: [
      { path: string; hidden?: boolean; keepOld?: boolean },
      { cid: string; replaced: string[]; leftOut: { count: number; paths: string[] } },
    ];
    UnpublishPath: [{ path: string; onlyOld?: boolean }, { stillPublished: string[]; more: number; partial: boolean }];
    BrowseAsOf: [
      { path: string; asOfUnixMs: number; cursor?: string },
      { folders: string[]; files: EarlierFile[]; failed: FileFailure[]; partial: boolean; nextCursor: string },
    ];
    RestorePath: [
      {
        path: string;
        asOfUnixMs?: number;
        deletion?: DeletedBy;
        deleteNewer?: boolean;
        position?: string;
        dryRun?: boolean;
        cursor?: string;
      },
      {
        restored: number;
        /** In a dry run, those that would be restored. */
        versions?: { path: string; version: string }[];
        deleted: number;
        newer: number;
        renamed: number;
        position: string | null;
        failed: FileFailure[];
        ended: { links: { path: string; user: string }[]; grants: { path: string; name: string }[]; more: number };
        partial: boolean;
        nextCursor: string;
      },
    ];
    ListDeletions: [
      { path: string; cursor?: string; deletions?: Deletion[] },
      { deletions: Deletion[]; nextCursor: string },
    ];
    PurgeTrash: [
      { path: string; position: string; withMoved?: boolean; cursor?: string },
      { purged: number; newer: number; failed: FileFailure[]; nextCursor: string },
    ];
    ProveFile: [
      { path: string; version?: string; offset?: number },
      {
        version: string;
        size: number;
        ok: boolean;
        fewestCopies: number | null;
        nodes: NodeProof[];
        nextOffset: number | null;
      },
    ];
    FindCid: [
      { path: string },
      { cid: string | null; current: boolean; old: { cid: string; unixMs: number }[]; hasPublishedFiles: boolean },
    ];
  }
}

// vendor/diff.js is no module, and sets this.
declare const Diff: typeof import("diff");
