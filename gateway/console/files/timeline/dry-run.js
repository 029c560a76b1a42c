// What a restore to a moment would do. The numbers are the server's. The names are examples from the folders nearest the top.
import { call } from "../../lib/api.js";
import { bucketOf, keyOf } from "../../lib/route.js";
import { Audience } from "../operations/audience.js";

const MAX_NAMED_FAILURES = 1000;
const MAX_EXAMPLES = 5;
const MAX_SEARCHED_FOLDERS = 20;

/** @typedef {{restored: number, newer: number, renamed: number, failures: number, failed: dfs.FileFailure[], partial: boolean, audience: Audience, position?: string}} DryRun */

/** @param {{path: string, asOfUnixMs: number, position?: string}} request @param {AbortSignal} signal */
export async function dryRun(request, signal) {
  /** @type {DryRun} */
  const total = {
    restored: 0,
    newer: 0,
    renamed: 0,
    failures: 0,
    failed: [],
    partial: false,
    audience: new Audience(),
    position: request.position,
  };
  let cursor = "";
  do {
    signal.throwIfAborted();
    // As if newer files went, because only then are those left out that came after `position`.
    const page = await call("RestorePath", {
      ...request,
      position: total.position,
      deleteNewer: true,
      dryRun: true,
      cursor,
    });
    await total.audience.addRestored(page);
    total.restored += page.restored;
    total.newer += page.deleted;
    total.renamed += page.renamed;
    total.failures += page.failed.length;
    total.failed = [...total.failed, ...page.failed].slice(0, MAX_NAMED_FAILURES);
    total.partial ||= page.partial;
    total.position = page.position ?? undefined;
    cursor = page.nextCursor;
  } while (cursor);
  return total;
}

/** @param {string} top @param {number} asOfUnixMs @param {DryRun} counted @param {AbortSignal} signal */
export async function examples(top, asOfUnixMs, counted, signal) {
  const names = { restored: /** @type {string[]} */ ([]), newer: /** @type {string[]} */ ([]) };
  const leftAlone = new Set(counted.failed.map(({ path }) => path));
  /** @param {"restored" | "newer"} kind */
  const missing = (kind) => Math.min(MAX_EXAMPLES, counted[kind]) - names[kind].length;
  /** @param {"restored" | "newer"} kind @param {string[]} paths */
  const add = (kind, paths) =>
    names[kind].push(...paths.filter((path) => !leftAlone.has(path)).slice(0, missing(kind)));
  const folders = [top];
  for (let index = 0; index < folders.length && missing("restored") + missing("newer") > 0; index++) {
    signal.throwIfAborted();
    const path = folders[index];
    const [then, now] = await Promise.all([
      call("BrowseAsOf", { path, asOfUnixMs }),
      call("List", { bucket: bucketOf(path), prefix: keyOf(path), delimiter: "/" }),
    ]);
    add(
      "restored",
      then.files.flatMap((file) => (file.now === "same" ? [] : file.path)),
    );
    const existed = new Set([path, ...[...then.files, ...then.failed].map((file) => file.path)]);
    if (!then.nextCursor)
      add(
        "newer",
        now.entries.flatMap(({ file }) => (file && !existed.has(file.path) ? file.path : [])),
      );
    folders.push(...then.folders.slice(0, MAX_SEARCHED_FOLDERS - folders.length));
  }
  return names;
}
