// Carries out one step, and finds out whether a step whose response was lost has happened.
import { ApiError, call, hasCode } from "../../lib/api.js";
import { errorText } from "../../lib/format.js";
import { endOfMove, moveFolder } from "./folder-move.js";
import { firstPage, hasFiles, liveFile } from "./lookup.js";

/** @import { Step } from "./plan.js" */

const changed = () => new ApiError("version_mismatch", "it has changed");

/** The file, or its delete marker. @param {string} path */
async function head(path) {
  const file = (await firstPage(path, { includeDeleted: true })).entries[0]?.file;
  return file?.path === path ? file : null;
}

/**
 * Returns the version that it has made.
 * @param {Step} step @param {Step | undefined} before In its chain. @param {() => Promise<unknown>} save Writes the journal.
 * @returns {Promise<string>}
 */
export async function perform(step, before, save) {
  const { action, from, version = "0", to, over = "0", needs } = step;
  if (needs && (await liveFile(needs.path))?.version !== (needs.version ?? before?.made)) {
    if (needs.path === from) throw changed();
    throw new ApiError("failed_precondition", `it was kept, because ${needs.path} has changed or is no longer there`);
  }
  /** @param {{version: string, endedShares?: dfs.EndedShares}} response */
  const noted = (response) => {
    step.ended = response.endedShares;
    return response.version;
  };
  switch (action) {
    case "rename":
      return noted(await call("Rename", { from, to, ifVersion: version, ifToVersion: over, keepLinks: true }));
    case "copy":
      return (await call("Copy", { from: { path: from, version }, to, ifVersion: over, allowShared: true })).version;
    case "delete":
      return noted(await call("Delete", { file: { path: from }, ifVersion: version }));
    case "purge":
      return (await call("PurgeDeleted", { path: from, version })).version;
    case "restore": {
      const deletion = { firstVersion: version, lastVersion: version };
      const { restored, failed } = await call("RestorePath", { path: from, deletion });
      if (failed.length) throw new ApiError(failed[0].code, failed[0].message, failed[0]);
      if (!restored) throw changed();
      return version;
    }
    case "folder":
      return moveFolder(step, save);
  }
}

/** @type {(one: dfs.FileInfo, other: dfs.FileInfo) => boolean} */
const isSameContent = (one, other) =>
  one.size === other.size &&
  (one.contentHash
    ? one.contentHash === other.contentHash
    : Boolean(one.etag?.digest) && one.etag?.digest === other.etag?.digest);

/** The version that the step has made, if the files look as it leaves them. @param {Step} step @returns {Promise<string | undefined>} */
export async function outcomeOf({ action, from, version, size, to = from, over, witness, isPaged, moveId }) {
  /** @param {unknown} isDone */
  const doneIf = (isDone) => (isDone ? "0" : undefined);
  if (action === "folder") {
    if (moveId) return doneIf(!(await endOfMove({ action, from, moveId })).error);
    // The witness moves with the first page.
    if (!witness || (isPaged && (await hasFiles(from)))) return undefined;
    const [left, arrived] = await Promise.all([from, to].map((folder) => liveFile(folder + witness.key)));
    return doneIf(left?.version !== witness.version && arrived?.size === witness.size);
  }
  if (action === "purge") return doneIf(!(await head(from)));
  if (action === "delete") return doneIf(!(await liveFile(from)));
  const target = await liveFile(to);
  if (!target || target.version === over) return undefined;
  if (action === "restore") return target.version;
  // A delete may follow a copy, so a size is enough only if nothing is left to delete.
  const source = action === "copy" && (await liveFile(from, version));
  const isDone = source ? isSameContent(source, target) : target.size === size && !(await liveFile(from));
  return isDone ? target.version : undefined;
}

/** @param {Step} step @param {unknown} error */
export function reasonFor({ action, from, to }, error) {
  if (hasCode(error, "not_found"))
    return action === "copy" && from === to ? "Its earlier content is no longer kept." : "It is no longer there.";
  if (!hasCode(error, "version_mismatch", "already_exists")) return errorText(error);
  const isTaken = hasCode(error, "already_exists") || (error instanceof ApiError && error.reason === "key_taken");
  if (!isTaken) return "It has changed meanwhile, and was left alone.";
  return from === to ? "A newer file has its name, and was left alone." : `The name ${to} is taken.`;
}
