// Files and folders at any depth below a folder, or below "/" in all that the user can list, by parts of their name.
import { h } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { errorText, plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { button, emptyState, notice, userText, whenLoaded } from "../ui/widgets.js";
import { Finder } from "./list/finder.js";
import { EntryList } from "./list/list.js";
import { allPlaces } from "./list/shared.js";
import { LayoutSwitch, SearchField } from "./list/toolbar.js";
import { breadcrumbs, everyRight, listPage, refusal } from "./listing.js";

/** @import { Route } from "../lib/route.js" */

/** @param {Finder} finder */
function progressLine(finder) {
  const { state, entries, searched } = finder.progress.value;
  const found = `${plural(entries.length, "result")} in ${plural(searched, "file")}`;
  const text = {
    running: searched ? `Searching… ${found} so far` : "Searching…",
    paused: `${found} so far. There is more to search.`,
    full: `${found} so far. For the rest, type more of the name, or search in a subfolder.`,
    finished: found,
  }[state];
  return html`
    <header>
      <span role="status" class="muted">${text}</span>
      ${
        state === "running"
          ? button("Stop", () => finder.stop(), { icon: "stop" })
          : state === "paused" && button("Continue", () => finder.resume(), { icon: "play" })
      }
    </header>`;
}

/** @param {{route: Route, places: string[], text: string, rights: dfs.Rights}} props */
function Results({ route, places, text, rights }) {
  const { path } = route;
  const [finder] = useState(() => new Finder(places, text));
  const { state, entries, refused, isStale, error } = useStore(finder.progress);
  useLayoutEffect(() => {
    finder.resume();
    return () => finder.stop();
  }, [finder]);
  useLoad(() => finder.review(), []);
  /** @param {import("./listing.js").Entry} entry */
  const noteOf = (entry) => {
    const folder = parentOf(entry.path);
    const name = folder.slice(path.length, -1) || nameOf(path);
    return html`<a class="list-note" tabindex="-1" draggable=${false} href=${href("files", folder)}>in ${userText(name)}</a>`;
  };
  const list = entries.length
    ? h(EntryList, { route, entries, rights, extent: state === "running" ? "loading" : "whole", noteOf, sought: text })
    : state === "finished" &&
      emptyState(
        "search",
        "Nothing found",
        html`No name ${path === "/" ? "in your files" : "here or in a subfolder"} matches “${userText(text)}”.`,
      );
  const again = button("Search again", () => finder.restart());
  return [
    progressLine(finder),
    error ? notice("bad", errorText(error)) : null,
    refused.length > 0 && notice("warn", `Not searched, because you may not list them: ${shown(refused.join(", "))}`),
    isStale && notice("info", "Files have changed since this search began.", again),
    list,
  ];
}

/** Rights differ between places, so a search of all offers no changes. @param {string} path @param {AbortSignal} signal */
async function loadScope(path, signal) {
  if (path === "/") return { ...(await allPlaces()), rights: everyRight(false) };
  return { paths: [path], more: false, rights: (await listPage(path, { limit: 1 }, signal)).rights };
}

/** @param {Route} route */
export function Search({ view, path: typed, query }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const text = query.q?.trim() ?? "";
  const loaded = useLoad((signal) => loadScope(path, signal), []);
  const results = whenLoaded(loaded, ({ paths, more, rights }) => {
    if (!paths.length) return emptyState("search", "Nothing found", "You have no files yet.");
    if (!text || text.includes("/"))
      return emptyState(
        "search",
        "Search by name",
        "Type parts of one name, or *.pdf, without a slash. Subfolders are searched too.",
      );
    return [
      more &&
        notice(
          "warn",
          `Only the first ${plural(paths.length, "bucket or folder", "buckets and folders")} are searched.`,
        ),
      h(Results, { key: text, route: { view, path, query }, places: paths, text, rights }),
    ];
  });
  return html`
    ${breadcrumbs(path, true)}
    <header class="list-header">
      <div class="list-title"><h1>Search</h1></div>
      ${h(SearchField, { path, text })}<div class="row">${h(LayoutSwitch, null)}</div>
    </header>
    <div class="card list-card">${refusal(loaded.error) ?? results}</div>`;
}
