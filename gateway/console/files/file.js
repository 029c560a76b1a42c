// One file: its content and details, or its versions.
import { h } from "preact";
import { call, contentUrl, ignoring } from "../lib/api.js";
import { bytes, date, policyName, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLive } from "../lib/live.js";
import { href, nameOf, parentOf } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { badge, button, card, emptyState, facts, pageHeader, tabs, userText, whenLoaded } from "../ui/widgets.js";
import { drafts, Editor } from "./editor.js";
import { breadcrumbs } from "./listing.js";
import { isMedia, Media, noPreview, readText } from "./preview.js";
import { share } from "./share.js";
import { Versions } from "./versions.js";

/** @param {string} path */
async function load(path) {
  const found = await call("Stat", { file: { path } }).catch(ignoring("not_found"));
  const file = found?.deleted ? null : found;
  return { file, text: file && !isMedia(path) ? await readText(file, true) : null };
}

/** @param {dfs.FileInfo} file */
function details(file) {
  const tags = Object.entries(file.tags).map(([name, value]) => badge(shown(`${name}: ${value}`)));
  return card(
    "Details",
    facts({
      Size: bytes(file.size),
      Modified: date(file.updatedUnixMs),
      By: userText(file.ownerName),
      Type: userText(file.contentType || "Not set"),
      Redundancy: file.inline ? "On all metadata servers" : policyName(file.policy),
      Tags: tags.length ? tags : "None",
    }),
  );
}

/** @param {{path: string}} props */
function Content({ path }) {
  const draft = useStore(drafts)[path];
  return whenLoaded(
    useLoad(() => load(path), []),
    ({ file, text }) => {
      if (!file && !draft) {
        const trash = html`<a class="button" href=${href("trash", parentOf(path))}>Look in the trash</a>`;
        return emptyState("file", "This file is not here", "It may have been moved or deleted.", trash);
      }
      const content =
        draft || text !== null
          ? h(Editor, { path, file, stored: text ?? "" })
          : html`<div class="card">${file && isMedia(path) ? h(Media, { file, isCurrent: true }) : noPreview()}</div>`;
      return html`<div class="with-aside">${content}${file && details(file)}</div>`;
    },
  );
}

/** @param {import("../lib/route.js").Route} route */
export function FileView({ path, query: { tab, cursor } }) {
  useLive(path);
  const download = html`<a class="button" href=${contentUrl(path)} download="">${icon("download")}Download</a>`;
  return [
    breadcrumbs(path),
    pageHeader(
      userText(nameOf(path)),
      null,
      button("Share", () => share(path), { icon: "link" }),
      download,
    ),
    tabs(tab ? "Versions" : "Preview", {
      Preview: href("file", path),
      Versions: href("file", path, { tab: "versions" }),
    }),
    tab ? h(Versions, { path, cursor }) : h(Content, { path }),
  ];
}
