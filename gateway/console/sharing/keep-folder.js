// A folder's links and grants end with its last key. An empty file with the folder's own name keeps it while people empty it.

import { put } from "../files/transfer.js";
import { call, ignoring } from "../lib/api.js";
import { keyOf } from "../lib/route.js";

/** After something was shared, so a failure is not reported: the page names the shares if they end. @param {string} path */
export async function keepFolder(path) {
  if (!path.endsWith("/") || !keyOf(path)) return;
  try {
    const marker = await call("Stat", { file: { path } }).catch(ignoring("not_found"));
    if (!marker || marker.deleted) await put({ path, if_version: "0" }, new Blob([]));
  } catch {
    // Such as a full quota.
  }
}
