// The versions of a file. Restoring one makes it the newest, so the present one is kept like any other.
import { h } from "preact";
import { call, contentUrl, ignoring } from "../lib/api.js";
import { actor, bytes, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { menuButton } from "../ui/menu.js";
import { openDialog, report } from "../ui/overlays.js";
import { badge, button, pager, table, userText, whenLoaded } from "../ui/widgets.js";
import { Copies } from "./copies.js";
import { diffView } from "./diff.js";
import { PAGE_ROWS } from "./listing.js";
import { acceptsReaders } from "./operations/audience.js";
import { transfer } from "./operations/plan.js";
import { isMedia, Media, noPreview, readText } from "./preview.js";
import { exactDate } from "./timeline/moment.js";
import { retentionText } from "./timeline/retention.js";
import { RovingRows } from "./timeline/rows.js";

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

/** @param {dfs.FileInfo} file @param {dfs.FileInfo | null} current @param {boolean} mayRestore */
function actions(file, current, mayRestore) {
  const { path, version } = file;
  const saved = exactDate(file.updatedUnixMs);
  const restore = async () => {
    const steps = transfer("copy", { from: path, version, to: path });
    if (!(await acceptsReaders(`Restore the version of ${saved}`, "Restore", [{ steps }]))) return;
    const ifVersion = current?.version ?? "0";
    const copied = call("Copy", { from: { path, version }, to: path, ifVersion, allowShared: true });
    await report(copied, "Version restored");
  };
  const isOlder = version !== current?.version;
  return [
    isOlder &&
      current &&
      button("Compare", () => openDialog("Changes since this version", h(Comparison, { files: [file, current] }))),
    isOlder && mayRestore && button("Restore", restore),
    menuButton(`More for the version of ${saved}`, () => [
      { label: "Download", icon: "download", link: { href: contentUrl(path, version), target: "_blank" } },
      {
        label: "Show copies",
        icon: "disk",
        act: () => openDialog(`Version of ${saved}`, h(Copies, { path, version })),
      },
    ]),
  ];
}

/** @param {dfs.FileInfo} file @param {dfs.FileInfo | null} current */
function savedCell({ deleted, moved, version, updatedUnixMs, size, ownerName, byLink }, current) {
  const state = deleted
    ? moved
      ? badge("Moved away")
      : badge("Deleted", "bad")
    : version === current?.version && badge("Current", "ok");
  const details = [!deleted && bytes(size), ownerName && `by ${actor(ownerName, byLink)}`].filter(Boolean).join(" · ");
  return html`<span class="row"><span>${exactDate(updatedUnixMs)}</span>${state}</span><small>${userText(details)}</small>`;
}

/** @param {{path: string, cursor?: string, rights: dfs.Rights}} props */
export function Versions({ path, cursor, rights }) {
  const load = async () => {
    const [list, found] = await Promise.all([
      call("ListVersions", { file: { path }, cursor, limit: PAGE_ROWS }),
      call("Stat", { file: { path } }).catch(ignoring("not_found")),
    ]);
    return { ...list, current: found?.deleted ? null : found };
  };
  const bucket = useLoad(() => call("GetBucket", { name: bucketOf(path) }), []).data;
  /** @param {string} [cursor] */
  const page = (cursor) => href("file", path, { tab: "versions", cursor });
  const list = whenLoaded(useLoad(load, [cursor]), ({ versions, nextCursor, current }) => [
    h(
      RovingRows,
      null,
      table(versions, (file) => file.version, [
        ["Saved", (file) => savedCell(file, current), "grow"],
        ["Actions", (file) => !file.deleted && actions(file, current, rights.write), "actions"],
      ]),
    ),
    pager(cursor && page(), nextCursor && page(nextCursor)),
  ]);
  return html`<div class="card versions">${list}</div>${bucket && html`<small>${retentionText(bucket)}</small>`}`;
}
