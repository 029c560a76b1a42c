// The versions of a file. Restoring one makes it the newest, so the present one is kept like any other.
import { h } from "preact";
import { call, contentUrl, ignoring } from "../lib/api.js";
import { bytes, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { openDialog, report } from "../ui/overlays.js";
import { badge, button, pager, table, userText, whenLoaded } from "../ui/widgets.js";
import { diffView } from "./diff.js";
import { PAGE_ROWS } from "./listing.js";
import { isMedia, Media, noPreview, readText } from "./preview.js";

/** @param {{files: dfs.FileInfo[]}} props */
function Comparison({ files }) {
  const compare = async () => {
    if (isMedia(files[0].path)) {
      const figures = files.map(
        (file, side) =>
          html`<figure>${h(Media, { file })}<figcaption>${side ? "Current" : date(file.updatedUnixMs)}</figcaption></figure>`,
      );
      return html`<div class="columns">${figures}</div>`;
    }
    const [before, after] = await Promise.all(files.map((file) => readText(file)));
    return before === null || after === null ? noPreview() : diffView(before, after);
  };
  return html`<div class="comparison">${whenLoaded(useLoad(compare, []), (view) => view)}</div>`;
}

/** @param {dfs.FileInfo} file @param {dfs.FileInfo | null} current */
function actions(file, current) {
  const { path, version } = file;
  if (file.deleted) return badge("Deleted", "bad");
  if (version === current?.version) return badge("Current", "ok");
  const restore = () => call("Copy", { from: { path, version }, to: path, ifVersion: current?.version ?? "0" });
  return [
    current &&
      button("Compare", () => openDialog("Changes since this version", h(Comparison, { files: [file, current] }))),
    button("Restore", () => report(restore(), "Version restored")),
    html`<a class="icon-button" href=${contentUrl(path, version)} download="" title="Download" aria-label="Download">
      ${icon("download")}
    </a>`,
  ];
}

/** @param {{path: string, cursor?: string}} props */
export function Versions({ path, cursor }) {
  const load = () =>
    Promise.all([
      call("ListVersions", { file: { path }, cursor, limit: PAGE_ROWS }),
      call("Stat", { file: { path } }).catch(ignoring("not_found")),
    ]);
  /** @param {string} [cursor] */
  const page = (cursor) => href("file", path, { tab: "versions", cursor });
  const list = whenLoaded(useLoad(load, [cursor]), ([{ versions, nextCursor }, current]) => [
    table(versions, (file) => file.version, [
      ["Saved", (file) => date(file.updatedUnixMs), "grow"],
      ["By", (file) => userText(file.ownerName), "wide"],
      ["Size", (file) => !file.deleted && bytes(file.size), "number wide"],
      ["Actions", (file) => actions(file, current?.deleted ? null : current), "actions"],
    ]),
    pager(cursor && page(), nextCursor && page(nextCursor)),
  ]);
  return html`<div class="card">${list}</div>`;
}
