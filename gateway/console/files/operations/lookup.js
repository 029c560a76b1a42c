// What operations need to know of files, folders and buckets.
import { call, hasCode, ignoring } from "../../lib/api.js";
import { exactDuration } from "../../lib/format.js";
import { bucketOf, keyOf } from "../../lib/route.js";

/** Another try may succeed, and a change may or may not have been made. @param {unknown} error */
export const isTransient = (error) => hasCode(error, "unavailable", "timeout", "overloaded", "unknown_outcome");

/** @param {string} path @param {dfs.Methods["List"][0]} query */
export const list = (path, query) => call("List", { ...query, bucket: bucketOf(path), prefix: keyOf(path) });

/** @param {string} folder @returns {Promise<import("./plan.js").Moment>} */
export async function momentIn(folder) {
  const { position } = await list(folder, { limit: 1 });
  return { position };
}

/** Null if there is none. @param {string} path @param {string} [version] */
export async function liveFile(path, version) {
  const info = await call("Stat", { file: { path, version } }).catch(ignoring("not_found"));
  return info?.deleted ? null : info;
}

/** The first page that has a file, or the last one. @param {string} path */
export async function firstPage(path, query = {}) {
  for (let cursor = ""; ; ) {
    const page = await list(path, { ...query, limit: 1, cursor });
    cursor = page.nextCursor;
    if (page.entries.length || !cursor) return page;
  }
}

/** @param {string} folder */
export const hasFiles = async (folder) => (await firstPage(folder)).entries.length > 0;

/** @param {string} path */
export const exists = async (path) => (path.endsWith("/") ? hasFiles(path) : Boolean(await liveFile(path)));

/** @param {dfs.Bucket} bucket */
export function retention({ versioning, keepMs }) {
  if (versioning === "VERSIONING_ON") return "Deleted files stay in the trash, because this bucket keeps all versions.";
  if (keepMs === "0") return "This bucket has no trash: deleted files are gone for good.";
  return `Deleted files stay in the trash for ${exactDuration(keepMs)}.`;
}

/**
 * @typedef {object} Terms
 * @property {boolean} isFinal The user cannot get back what is deleted or replaced here.
 * @property {string} onDelete
 * @property {string} onReplace
 * @property {dfs.Rights} [rights]
 */

/** What deleting and replacing mean in this folder. @param {string} folder @returns {Promise<Terms>} */
export async function termsOf(folder) {
  const [bucket, page] = await Promise.all([
    call("GetBucket", { name: bucketOf(folder) }).catch(() => null),
    list(folder, { limit: 1 }).catch(() => null),
  ]);
  const rights = page?.rights;
  /** @type {(onDelete: string, onReplace: string) => Terms} */
  const final = (onDelete, onReplace) => ({ isFinal: true, onDelete, onReplace, rights });
  if (!bucket) return final("This may be for good.", "Replacing may be for good.");
  const keepsAll = bucket.versioning === "VERSIONING_ON";
  if (!keepsAll && bucket.keepMs === "0")
    return final(retention(bucket), "Replacing is for good: this bucket keeps no earlier versions.");
  const onReplace = `A replaced file stays as an earlier version${keepsAll ? "" : ` for ${exactDuration(bucket.keepMs)}`}.`;
  if (rights?.versions !== false) return { isFinal: false, onDelete: retention(bucket), onReplace, rights };
  const others = " You cannot bring it back yourself, but the bucket's owner can.";
  return final(retention(bucket) + others, onReplace + others);
}
