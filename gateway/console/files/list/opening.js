// The viewer above a list. The URL names its file, so Back closes it, and the list stays as it was.
import { h } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { html } from "../../lib/html.js";
import { href, replaceRoute } from "../../lib/route.js";
import { mayShare, openShare } from "../../sharing/share.js";
import { icon } from "../../ui/icons.js";
import { lazy } from "../../ui/lazy.js";
import { menuButton } from "../../ui/menu.js";
import { iconButton } from "../../ui/widgets.js";
import { actionItems } from "../actions.js";
import { looksEditable } from "../viewer/formats.js";
import { consoleSource } from "../viewer/source.js";

/** @import { Entry } from "../listing.js" */

const Viewer = lazy(async () => (await import("../viewer/viewer.js")).Viewer);

/** @param {Entry} entry @param {dfs.Rights} rights */
const viewerActions = (entry, rights) => [
  mayShare(rights) && iconButton("share", "Share", () => openShare(entry, rights)),
  rights.write &&
    looksEditable(entry) &&
    html`<a class="icon-button wide" href=${href("file", entry.path, { edit: "1" })} title="Edit" aria-label="Edit">${icon("edit")}</a>`,
  html`<a class="icon-button" href=${href("file", entry.path)} title="Details" aria-label="Details">${icon("info")}</a>`,
  menuButton("Actions", () => actionItems([entry], rights)),
];

/**
 * @param {import("../../lib/route.js").Route} route
 * @param {Entry[]} entries
 * @param {dfs.Rights} rights
 * @param {boolean} isLoading
 * @param {(path: string) => void} onShown
 */
export function useOpening({ view, path, query }, entries, rights, isLoading, onShown) {
  /** @param {Entry} entry */
  const linkOf = (entry) => {
    if (entry.isFolder) return href("files", entry.path);
    const open = entry.path.slice(path.length);
    return open ? href(view, path, { ...query, open }) : href("file", path);
  };
  const opened = query.open && path + query.open;
  const index = opened ? entries.findIndex((entry) => entry.path === opened && !entry.isFolder) : -1;
  // `isPushed`: the list is the entry before this one in the history.
  const state = useRef({ isPushed: false, isLeaving: false, lastIndex: -1 });
  if (!opened) state.current = { isPushed: true, isLeaving: false, lastIndex: -1 };
  const close = () => {
    if (state.current.isLeaving) return;
    state.current.isLeaving = true;
    if (state.current.isPushed) history.back();
    else replaceRoute(href(view, path, { ...query, open: undefined }));
  };
  /** @param {number} index */
  const onIndex = (index) => replaceRoute(linkOf(entries[index]));
  useLayoutEffect(() => {
    if (!opened) return;
    const { lastIndex } = state.current;
    if (index >= 0) {
      state.current.lastIndex = index;
      onShown(opened);
    } else if (isLoading) {
      // It may be among the rest.
    } else if (lastIndex >= 0) {
      // It was deleted or moved, so its neighbor follows.
      const next = Math.min(lastIndex, entries.length - 1);
      if (entries[next].isFolder) close();
      else onIndex(next);
    } else replaceRoute(href("file", opened));
  }, [opened, index, isLoading]);
  const actions = (/** @type {Entry} */ entry) => viewerActions(entry, rights);
  return {
    linkOf,
    viewer: index >= 0 && h(Viewer, { entries, index, onIndex, close, source: consoleSource, actions }),
  };
}
