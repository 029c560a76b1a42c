// Listings by cursor, so that a page costs the same in a folder of any size, and what the views of a bucket share.
import { h } from "preact";
import { ApiError, call, hasCode } from "../lib/api.js";
import { html } from "../lib/html.js";
import { bucketOf, href, keyOf, nameOf, parentOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { emptyState, tabs, userText } from "../ui/widgets.js";
import { dropTarget } from "./list/dragging.js";
import { useRoot } from "./list/shared.js";

export const PAGE_ROWS = 100;
const MAX_CALL_ENTRIES = 1000;

/** A folder's path ends with a slash, and it has no `info`. @typedef {{path: string, name: string, isFolder: boolean, info?: dfs.FileInfo}} Entry */

/** @type {(path: string, info?: dfs.FileInfo) => Entry} */
export const entryOf = (path, info) => ({ path, name: nameOf(path), isFolder: !info && path.endsWith("/"), info });

/** Of a response of List or FindNames. @type {(bucket: string, listed: dfs.ListEntry[]) => Entry[]} */
export const entriesOf = (bucket, listed) =>
  listed.map(({ file, commonPrefix }) => entryOf(file?.path ?? `/${bucket}/${commonPrefix}`, file));

/** @type {(is: boolean) => dfs.Rights} */
export const everyRight = (is) => ({
  read: is,
  write: is,
  delete: is,
  versions: is,
  purge: is,
  share: is,
  link: is,
  publish: is,
  manage: is,
});

/** Older servers do not say. They refuse what is not allowed. */
const ALL_RIGHTS = everyRight(true);

/**
 * Up to `request.limit` entries. They have all changes up to `position`.
 * @param {string} path @param {dfs.Methods["List"][0]} request @param {AbortSignal} signal
 */
export async function listPage(path, request, signal) {
  const [bucket, wanted] = [bucketOf(path), request.limit ?? PAGE_ROWS];
  /** @type {Entry[]} */
  const entries = [];
  let [cursor, position, rights] = [request.cursor ?? "", "", ALL_RIGHTS];
  // A call examines a bounded number of keys, so its page can be short or empty.
  do {
    signal.throwIfAborted();
    const limit = Math.min(MAX_CALL_ENTRIES, wanted - entries.length);
    const page = await call("List", { ...request, bucket, prefix: keyOf(path), cursor, limit });
    entries.push(...entriesOf(bucket, page.entries));
    cursor = page.nextCursor;
    position ||= page.position;
    rights = page.rights ?? rights;
  } while (cursor && entries.length < wanted);
  return { entries, cursor, position, rights };
}

/** @param {{path: string, withOwn: boolean}} props */
function Breadcrumbs({ path, withOwn }) {
  const root = useRoot(path);
  const links = [];
  for (let folder = withOwn ? path : parentOf(path); root && folder.startsWith(root); folder = parentOf(folder)) {
    links.unshift(html`<a href=${href("files", folder)} ...${dropTarget(folder)}>${userText(nameOf(folder))}</a>`);
  }
  return html`<nav class="breadcrumbs" aria-label="Folders above"><a href="#/buckets">All files</a>${links}</nav>`;
}

/** The folders above a path that the user may open. `withOwn`: also the folder at this path. @param {string} path */
export const breadcrumbs = (path, withOwn = false) => h(Breadcrumbs, { path, withOwn });

/** What stands in place of a folder that the user may not see. Undefined for other errors. @param {unknown} error */
export function refusal(error) {
  const home = html`<a class="button" href="#/buckets">Go to your files</a>`;
  if (error instanceof ApiError && error.reason === "outside_policy")
    return emptyState(
      "lock",
      "Your policy does not let you list this folder",
      "Ask an administrator to allow s3:ListBucket for it.",
      home,
    );
  if (hasCode(error, "permission_denied"))
    return emptyState("lock", "This folder is not shared with you", "Ask its owner for access.", home);
  if (hasCode(error, "bucket_not_found", "invalid_name"))
    return emptyState(
      "folder",
      "This folder does not exist",
      "It may have been deleted, or is not shared with you.",
      home,
    );
}

/** @param {{current: string, path: string}} props */
function BucketTabs({ current, path }) {
  const list = () => call("List", { bucket: bucketOf(path), prefix: keyOf(path), limit: 1 });
  const { data } = useLoad(list, [path]);
  const rights = data && (data.rights ?? ALL_RIGHTS);
  /** @type {[string, string, boolean | undefined][]} */
  const all = [
    ["Browse", href("files", path), true],
    ["Trash", href("trash", path), rights?.versions],
    ["History", href("history", path), rights?.versions],
    ["Activity", href("activity", path), Boolean(rights)],
    ["Settings", href("settings", `/${bucketOf(path)}/`), rights?.manage],
  ];
  return tabs(current, Object.fromEntries(all.filter(([name, , isAllowed]) => isAllowed || name === current)));
}

/** Leads from the other views of a folder to each other, and back. @type {(current: string, path: string) => import("../lib/html.js").Children} */
export const bucketTabs = (current, path) => h(BucketTabs, { current, path });
