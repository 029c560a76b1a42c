// Files and folders at any depth below a folder, by a part of their name.
import { h } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { errorText, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { button, emptyState, notice, userText, whenLoaded } from "../ui/widgets.js";
import { Finder } from "./list/finder.js";
import { EntryList } from "./list/list.js";
import { LayoutSwitch, SearchField } from "./list/toolbar.js";
import { breadcrumbs, listPage, refusal } from "./listing.js";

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

/** @param {{route: Route, text: string, rights: dfs.Rights}} props */
function Results({ route, text, rights }) {
  const { path } = route;
  const [finder] = useState(() => new Finder(path, text));
  const { state, entries, isStale, error } = useStore(finder.progress);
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
      emptyState("search", "Nothing found", html`No name here or in a subfolder contains “${userText(text)}”.`);
  const again = button("Search again", () => finder.restart());
  return [
    progressLine(finder),
    error ? notice("bad", errorText(error)) : null,
    isStale && notice("info", "Files have changed since this search began.", again),
    list,
  ];
}

/** @param {Route} route */
export function Search({ view, path: typed, query }) {
  const path = typed.endsWith("/") ? typed : `${typed}/`;
  const text = query.q?.trim() ?? "";
  const loaded = useLoad((signal) => listPage(path, { limit: 1 }, signal), []);
  const results = whenLoaded(loaded, ({ rights }) =>
    text && !text.includes("/")
      ? h(Results, { key: text, route: { view, path, query }, text, rights })
      : emptyState(
          "search",
          "Search by name",
          "Type a part of one name, without a slash. Subfolders are searched too.",
        ),
  );
  return html`
    ${breadcrumbs(path, true)}
    <header class="list-header">
      <div class="list-title"><h1>Search</h1></div>
      ${h(SearchField, { path, text })}<div class="row">${h(LayoutSwitch, null)}</div>
    </header>
    <div class="card list-card">${refusal(loaded.error) ?? results}</div>`;
}
