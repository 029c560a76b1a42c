// Folders that are shared with the user. Their holder may not be able to list what is above them.
import { useEffect } from "preact/hooks";
import { account, call, ignoring, isAdmin } from "../../lib/api.js";
import { bucketOf } from "../../lib/route.js";
import { Store, useStore } from "../../lib/state.js";

const MAX_PAGES = 10;

export async function sharedFolders() {
  /** @type {dfs.SharedFolder[]} */
  const folders = [];
  let [cursor, pages] = ["", 0];
  do {
    const page = await call("ListSharedFolders", { cursor }).catch(ignoring("unimplemented"));
    folders.push(...(page?.folders ?? []));
    cursor = page?.nextCursor ?? "";
  } while (cursor && ++pages < MAX_PAGES);
  return { folders, more: Boolean(cursor) };
}

/** The user's buckets, and the shared folders. `more`: there were too many to name all. */
export async function allPlaces() {
  /** @type {dfs.Bucket[]} */
  const buckets = [];
  let [cursor, pages] = ["", 0];
  do {
    const page = await call("ListBuckets", { cursor });
    buckets.push(...page.buckets);
    cursor = page.nextCursor;
  } while (cursor && ++pages < MAX_PAGES);
  const shared = await sharedFolders();
  const paths = [...buckets.map(({ name }) => `/${name}/`), ...shared.folders.map(({ path }) => path)].sort();
  return { buckets, folders: shared.folders, paths, more: shared.more || Boolean(cursor) };
}

/** `roots`: those in buckets that the user does not see. A refused listing would say so too, but in the audit log. */
async function readShared() {
  const paths = (await sharedFolders()).folders.map(({ path }) => path);
  if (!paths.length) return { paths, roots: paths };
  const seen = new Set((await call("ListBuckets", {})).buckets.map(({ name }) => name));
  return { paths, roots: paths.filter((path) => !seen.has(bucketOf(path))) };
}

const NONE = { paths: /** @type {string[]} */ ([]), roots: /** @type {string[]} */ ([]) };
const known = new Store({ user: "", ...NONE });

/**
 * `root`: the highest folder at or above this path that the user can open. Undefined until that is known.
 * `shared`: the shared folders at or below the path.
 * @param {string} path
 */
export function useShared(path) {
  const { user, paths, roots } = useStore(known);
  const me = account.value?.name ?? "";
  useEffect(() => {
    if (isAdmin()) return;
    readShared()
      .catch(() => (known.value.user === me ? known.value : NONE))
      .then((found) => known.set({ ...found, user: me }));
  }, [path]);
  const bucket = `/${bucketOf(path)}/`;
  if (isAdmin() || user !== me) return { root: isAdmin() ? bucket : undefined, shared: NONE.paths };
  // They are sorted, so a folder comes before those in it.
  const root = roots.find((root) => path.startsWith(root)) ?? bucket;
  return { root, shared: paths.filter((folder) => folder.startsWith(path)) };
}

/** @param {string} path */
export const useRoot = (path) => useShared(path).root;
