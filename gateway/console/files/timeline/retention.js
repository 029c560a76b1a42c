// How far back a bucket's history reaches, and what the caller may do with it.
import { call } from "../../lib/api.js";
import { exactDuration } from "../../lib/format.js";
import { bucketOf } from "../../lib/route.js";
import { listPage } from "../listing.js";

/** @param {string} folder @param {AbortSignal} signal */
export async function loadAccess(folder, signal) {
  const [bucket, { rights }] = await Promise.all([
    call("GetBucket", { name: bucketOf(folder) }),
    listPage(folder, { delimiter: "/", limit: 1 }, signal),
  ]);
  return { bucket, rights };
}

/** @typedef {Awaited<ReturnType<typeof loadAccess>>} Access */

/** How long a version is kept after it was replaced or deleted. @param {dfs.Bucket} bucket */
export const retentionMs = ({ versioning, keepMs }) => (versioning === "VERSIONING_ON" ? Infinity : Number(keepMs));

/** @param {dfs.Bucket} bucket */
export function retentionText(bucket) {
  const kept = retentionMs(bucket);
  if (kept === Infinity)
    return "Versioning is on: old versions and deleted files stay until somebody or a lifecycle rule removes them.";
  const earlier = bucket.versioning === "VERSIONING_SUSPENDED" ? " Versions from when versioning was on stay." : "";
  return kept
    ? `History goes back ${exactDuration(kept)}: old versions and deleted files are kept for that long.${earlier}`
    : `This bucket keeps no history: what is replaced or deleted is gone at once.${earlier}`;
}
