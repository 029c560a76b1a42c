// Where the visitor is. The URL's path names the folder, `?from=` the part of a large one, and `#NAME` the file in the viewer.
import { Store } from "../lib/state.js";
import { LINK, urlOf } from "./link.js";

/** @param {string} text */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return "";
  }
}

function parse() {
  const path = decoded(location.pathname.slice(LINK.length + 1));
  const query = new URLSearchParams(location.search);
  const folder = path.slice(0, path.lastIndexOf("/") + 1);
  return {
    folder,
    from: query.get("from") ?? "",
    viewed: decoded(location.hash.slice(1)),
    /** The URL is that of content. This page has come in its place because the request was refused. */
    isDownload: folder !== path || query.has("zip"),
  };
}

export const place = new Store(parse());
addEventListener("popstate", () => place.set(parse()));

/** @param {string} folder */
export const hrefOf = (folder, from = "", viewed = "") =>
  urlOf(folder) + (from && `?from=${encodeURIComponent(from)}`) + (viewed && `#${encodeURIComponent(viewed)}`);

/** For `onClick` of a link within the page. @param {MouseEvent & {currentTarget: HTMLAnchorElement}} event */
export function follow(event) {
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  history.pushState({ isPushed: true }, "", event.currentTarget.href);
  // As after a change of the fragment, so that `lib/scroll.js` notes where the former view was.
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Another file in the open viewer, or none. Back closes the viewer, however many files it has shown. @param {string} name */
export function view(name) {
  if (!name && history.state?.isPushed) return history.back();
  history.replaceState(history.state, "", hrefOf(place.value.folder, place.value.from, name));
  place.set(parse());
}
