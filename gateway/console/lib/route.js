// Every view has a URL: #/VIEW/BUCKET/KEY?QUERY. A path is /BUCKET/KEY, and that of a folder ends with a slash.
import { queryString } from "./api.js";
import { Store } from "./state.js";

/** @typedef {{view: string, path: string, query: Record<string, string>}} Route */

/** @returns {Route} */
function parse() {
  const [, view = "buckets", path = "", query] = location.hash.match(/^#\/(\w+)([^?]*)\??(.*)/) ?? [];
  if (view === "files" && (path === "" || path === "/")) return { view: "buckets", path: "", query: {} };
  try {
    return { view, path: decodeURIComponent(path), query: Object.fromEntries(new URLSearchParams(query)) };
  } catch {
    return { view: "unknown", path: "", query: {} };
  }
}

export const route = new Store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** @param {string} view @param {Record<string, string | undefined>} query */
export function href(view, path = "", query = {}) {
  const search = queryString(query);
  return `#/${view}${path.split("/").map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** Without a new entry in the history. @param {string} hash */
export function replaceRoute(hash) {
  history.replaceState(history.state, "", `/${hash}`);
  route.set(parse());
}

/** @param {string} path */
export const bucketOf = (path) => path.split("/")[1] ?? "";
/** @param {string} path */
export const keyOf = (path) => path.slice(bucketOf(path).length + 2);
/** @param {string} path */
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/", path.length - 2) + 1);
/** @param {string} path */
export const nameOf = (path) => path.slice(parentOf(path).length).replace(/\/$/, "") || "/";
