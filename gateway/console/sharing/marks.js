// The marks of rows that are shared, linked, published or public.
import { useMemo, useRef } from "preact/hooks";
import { count } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf } from "../lib/route.js";
import { sleep, useLoad } from "../lib/state.js";
import { mark } from "../ui/widgets.js";
import { covers, loadExposure, recentLinks } from "./exposure.js";
import { publicLabel } from "./public.js";
import { EVERYONE, granteeName } from "./roles.js";

/** @import { Children } from "../lib/html.js" */
/** @import { Exposure } from "./exposure.js" */
/** @typedef {{people: Set<string>, link?: boolean, upload?: boolean, published?: boolean, hasPublished?: boolean, public?: import("./exposure.js").PublicPath}} Marks */

/** No change feed tells of sharing. */
const POLL_MS = 60_000;
/** An upload reloads the views several times a second. */
const MIN_PAUSE_MS = 1500;
const PAUSE_PER_LOAD_TIME = 4;
const MAX_NAMED = 3;

/** The folder itself also gets what it inherits. @param {string} folder @param {Exposure} exposure @param {dfs.LinkInfo[]} links */
function marksByPath(folder, { bucket, grants, publications, publicPaths }, links) {
  /** @type {Map<string, Marks>} */
  const found = new Map();
  /** @param {string} path */
  const of = (path) => {
    const key = covers(path, folder) ? folder : path;
    const marks = found.get(key) ?? { people: new Set() };
    found.set(key, marks);
    return marks;
  };
  for (const { name } of bucket?.permissions ?? []) if (name !== EVERYONE) of(folder).people.add(granteeName(name));
  for (const { path, name } of grants) of(path).people.add(granteeName(name));
  for (const { path, upload, ended } of links) {
    if (ended) continue;
    if (!upload) of(path).link = true;
    else if (path.startsWith(folder)) of(path).upload = true;
  }
  for (const { path } of publications) {
    of(path).published = true;
    const slash = path.indexOf("/", folder.length);
    if (slash >= 0) of(path.slice(0, slash + 1)).hasPublished = true;
  }
  for (const one of publicPaths) of(one.path).public = one;
  return found;
}

/** @param {string[]} names */
const sharedWith = (names) =>
  `Shared with ${names.slice(0, MAX_NAMED).join(", ")}${names.length > MAX_NAMED ? ` and ${count(names.length - MAX_NAMED)} more` : ""}`;

/**
 * @param {string} folder
 * @param {dfs.Rights | null | undefined} rights Nothing is loaded without them.
 * @returns {(entry: {path: string}) => Children} The folder's own path gives the marks of its title.
 */
export function useMarks(folder, rights) {
  const next = useRef({ folder, at: 0 });
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    if (!rights || !bucketOf(folder)) return null;
    if (next.current.folder === folder) await sleep(next.current.at - performance.now());
    signal.throwIfAborted();
    const begun = performance.now();
    const [exposure, { links, gaps }] = await Promise.all([
      loadExposure(folder, rights, { recursive: false }),
      recentLinks(),
    ]);
    const now = performance.now();
    next.current = { folder, at: now + Math.max(MIN_PAUSE_MS, (now - begun) * PAUSE_PER_LOAD_TIME) };
    return { byPath: marksByPath(folder, exposure, links), isComplete: gaps.length + exposure.gaps.length === 0 };
  };
  const { data, error } = useLoad(load, [folder, rights], POLL_MS);
  return useMemo(
    () =>
      ({ path }) => {
        const marks = data?.byPath.get(path);
        const above = data?.byPath.get(folder)?.public;
        const opened = marks?.public ?? (above?.whole && above);
        const isUnsure = path === folder && (Boolean(error) || data?.isComplete === false);
        const all = [
          marks && marks.people.size > 0 && mark("users", sharedWith([...marks.people])),
          marks?.link && mark("link", "Has a link"),
          marks?.upload && mark("inbox", "Accepts uploads"),
          marks?.published && mark("cluster", "Published", "warn"),
          marks?.hasPublished && !marks.published && mark("cluster", "Has published files", "warn"),
          opened && mark("globe", publicLabel(opened.access), "warn"),
          isUnsure && mark("warning", "Some shared items here may lack their mark", "plain"),
        ].filter(Boolean);
        return all.length > 0 ? html`<span class="share-marks">${all}</span>` : null;
      },
    [folder, data, error],
  );
}
