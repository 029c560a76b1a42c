// The same content can be published at several paths, and its CID works as long as one of them is left.
// A search that fails must not keep anybody from unpublishing, so nothing here throws.
import { call } from "../lib/api.js";
import { count } from "../lib/format.js";

/** Each costs a call. */
const MAX_ROOTS = 200;
const CALLS_AT_ONCE = 4;
const MAX_PATHS_NAMED = 3;

/** @typedef {{roots: string[], isPartial: boolean}} Roots */

/** Of a file's versions, or of a folder and what is in it. @param {string} path @returns {Promise<Roots>} */
export async function rootsAt(path) {
  const page = await call("ListPublications", { prefix: path }).catch(() => null);
  if (!page) return { roots: [], isPartial: true };
  const meant = page.publications.filter((found) => path.endsWith("/") || found.path === path);
  const roots = [...new Set(meant.map(({ root }) => root))];
  // A file comes before the longer names that begin like it.
  const hasMore = Boolean(page.nextPage) && meant.length === page.publications.length;
  return { roots: roots.slice(0, MAX_ROOTS), isPartial: hasMore || roots.length > MAX_ROOTS };
}

/** A warning, or "" if there is no need. The cluster names only paths that the user may list. @param {Roots} before */
export async function stillPublished({ roots, isPartial }) {
  const paths = new Set();
  for (let next = 0; next < roots.length; next += CALLS_AT_ONCE) {
    const asked = roots.slice(next, next + CALLS_AT_ONCE);
    const pages = await Promise.all(asked.map((root) => call("ListPublications", { root }).catch(() => null)));
    for (const { path, deleted, storedBytes, dataBytes } of pages.flatMap((page) => page?.publications ?? []))
      if (!deleted && storedBytes === dataBytes) paths.add(path.slice(1));
    isPartial ||= pages.some((page) => !page || page.nextPage);
    // The other calls could each take as long to fail.
    if (pages.includes(null)) break;
  }
  const named = [...paths].sort().slice(0, MAX_PATHS_NAMED).join(", ");
  const more = paths.size > MAX_PATHS_NAMED ? ` and ${count(paths.size - MAX_PATHS_NAMED)} more` : "";
  return [
    named && `Still published as ${named}${more}, with the same content and address.`,
    isPartial && "The search for other paths with the same content was not complete, so it may still be public.",
  ]
    .filter(Boolean)
    .join(" ");
}
