// What is in a folder. The first page shows at once, and the rest follows unless the folder is too large. After a change, only
// the first page and the entries that the change feed names are read again.
import { useMemo, useRef, useState } from "preact/hooks";
import { call } from "../../lib/api.js";
import { bucketOf, keyOf } from "../../lib/route.js";
import { sleep, useLoad } from "../../lib/state.js";
import { entriesOf, entryOf, listPage } from "../listing.js";

/** @import { Entry } from "../listing.js" */
/** @typedef {{entries: Entry[], position: string, readAt: number}} Snapshot */

export const MAX_WHOLE = 10_000;
const PAGE_ENTRIES = 250;
/** Each costs a call. */
const MAX_PATCHES = 50;
/** Between two readings of a whole folder, while it changes faster than patches can follow. */
const REREAD_PAUSE_MS = 5000;
/** So long, a return to a folder that was too large does not count its entries again. */
const LARGE_MS = 300_000;

let lastLarge = { path: "", at: 0 };

/** Null: it is too large. @param {string} path @param {AbortSignal} signal @returns {Promise<Snapshot | null>} */
async function readWhole(path, signal) {
  // One is the folder's own marker.
  const { entries, cursor, position } = await listPage(path, { delimiter: "/", limit: MAX_WHOLE + 1 }, signal);
  if (!cursor) return { entries, position, readAt: Date.now() };
  lastLarge = { path, at: Date.now() };
  return null;
}

/** @param {string} path @param {AbortSignal} signal @returns {Promise<Entry | undefined>} */
async function lookUp(path, signal) {
  const bucket = bucketOf(path);
  // A name is the first of all that begin with it.
  const { entries } = await call("List", { bucket, prefix: keyOf(path), limit: 1 });
  signal.throwIfAborted();
  return entriesOf(bucket, entries).find((entry) => entry.path === path);
}

/** Null: too much has changed. @param {string} path @param {Snapshot} before @param {AbortSignal} signal @returns {Promise<Snapshot | null>} */
async function patched(path, before, signal) {
  const prefix = keyOf(path);
  const feed = await call("ListChanges", { bucket: bucketOf(path), prefix, after: before.position });
  if (!feed.changes.length && !feed.more) return { ...before, position: feed.cursor };
  const names = new Set(feed.changes.map(({ key }) => key.slice(prefix.length).match(/^[^/]*\/?/)?.[0] ?? ""));
  if (feed.more || names.size > MAX_PATCHES) return null;
  const entries = new Map(before.entries.map((entry) => [entry.path, entry]));
  for (const name of names) {
    const child = path + name;
    const isFolder = name.endsWith("/");
    const found = isFolder ? (await listPage(child, { limit: 1 }, signal)).entries[0] : await lookUp(child, signal);
    if (found) entries.set(child, isFolder ? entryOf(child) : found);
    else entries.delete(child);
  }
  if (entries.size > 1.1 * MAX_WHOLE) return null;
  return { ...before, entries: [...entries.values()], position: feed.cursor };
}

/** @param {string} path @param {Snapshot | null} before @param {AbortSignal} signal */
async function refreshed(path, before, signal) {
  if (!before) return readWhole(path, signal);
  // The feed may have expired, or not reach behind a change of rights. If the cause is another, the listing fails too.
  const after = await patched(path, before, signal).catch(() => null);
  if (after) return after;
  await sleep(Math.min(REREAD_PAUSE_MS, before.readAt + REREAD_PAUSE_MS - Date.now()));
  return readWhole(path, signal);
}

/** A listing begins after a name, and the one who types a whole name wants to see it. @param {string} name */
function justBefore(name) {
  const points = [...name];
  const last = points.pop()?.codePointAt(0) ?? 0;
  // Surrogates are no characters.
  const previous = last === 0xe000 ? 0xd7ff : Math.max(0, last - 1);
  return points.join("") + String.fromCodePoint(previous, 0x10ffff);
}

/**
 * `extent`: "whole", "loading" (the rest is on its way), or "page" (of a folder that is too large, in the server's order).
 * @param {string} path
 * @param {{cursor?: string, after?: string}} start
 */
export function useContents(path, { cursor, after }) {
  const request = { delimiter: "/", limit: PAGE_ENTRIES, cursor, startAfter: after && keyOf(path) + justBefore(after) };
  const page = useLoad((signal) => listPage(path, request, signal), [request]);
  const [isLarge, setLarge] = useState(() => lastLarge.path === path && Date.now() - lastLarge.at < LARGE_MS);
  const hasMore = Boolean(page.data?.cursor);
  const isPaged = Boolean(cursor || after) || (isLarge && (hasMore || !page.data));
  const needsRest = hasMore && !isPaged;
  const snapshot = useRef(/** @type {Snapshot | null} */ (null));
  const whole = useLoad(
    async (signal) => {
      const next = needsRest ? await refreshed(path, snapshot.current, signal) : null;
      signal.throwIfAborted();
      snapshot.current = next;
      if (needsRest && !next) setLarge(true);
      return next;
    },
    [needsRest],
  );
  const listed = whole.data?.entries ?? page.data?.entries;
  // An empty file with the folder's own name only keeps the folder in existence.
  const entries = useMemo(() => listed?.filter(({ path: own, info }) => own !== path || info?.size !== "0"), [listed]);
  return {
    entries,
    error: page.error ?? whole.error,
    extent: /** @type {"whole" | "loading" | "page"} */ (
      isPaged ? "page" : needsRest && !whole.data ? "loading" : "whole"
    ),
    hasKeys: Boolean(listed?.length),
    nextCursor: page.data?.cursor,
    rights: page.data?.rights,
  };
}
