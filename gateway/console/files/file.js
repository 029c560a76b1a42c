// One file: its content, facts and copies, or its versions.
import { h } from "preact";
import { useRef } from "preact/hooks";
import { call, contentUrl, ignoring } from "../lib/api.js";
import { actor, bytes, count, date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { extensionOf, fileKind } from "../lib/kinds.js";
import { useLive } from "../lib/live.js";
import { bucketOf, href, keyOf, nameOf, parentOf, replaceRoute } from "../lib/route.js";
import { useLoad, useStore } from "../lib/state.js";
import { mayShare, openShare } from "../sharing/share.js";
import { icon } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import {
  badge,
  button,
  card,
  emptyState,
  facts,
  iconButton,
  notice,
  pageHeader,
  tabs,
  userText,
  whenLoaded,
} from "../ui/widgets.js";
import { actionItems } from "./actions.js";
import { Copies } from "./copies.js";
import { adoptDraft, drafts, moveDraft, renamed, stat } from "./drafts.js";
import { Editor } from "./editor.js";
import { useRoot } from "./list/shared.js";
import { breadcrumbs, entryOf } from "./listing.js";
import { Media, readText } from "./preview.js";
import { Versions } from "./versions.js";
import { formatOf, isText } from "./viewer/formats.js";
import { consoleSource } from "./viewer/source.js";
import { Viewer } from "./viewer/viewer.js";

/** @typedef {{file: dfs.FileInfo | null, rights: dfs.Rights}} Loaded */

/** For a user who may open a file, and not list its folder. */
const READ_ONLY = /** @type {dfs.Rights} */ ({ read: true });

/** @type {Record<import("../lib/kinds.js").FileKind, string>} */
const KIND_NAMES = {
  folder: "folder",
  image: "image",
  video: "video",
  audio: "audio",
  pdf: "document",
  word: "document",
  sheet: "spreadsheet",
  slides: "presentation",
  zip: "archive",
  code: "text",
  text: "text",
  file: "file",
};

/** Better known than their extensions. */
const TYPE_NAMES = new Map([
  ["MD", "Markdown"],
  ["TXT", "Plain text"],
  ["DOCX", "Word document"],
  ["XLSX", "Excel spreadsheet"],
  ["PPTX", "PowerPoint presentation"],
]);

/** @param {string} path @returns {Promise<Loaded>} */
async function load(path) {
  const folder = { bucket: bucketOf(path), prefix: keyOf(parentOf(path)), delimiter: "/", limit: 1 };
  const [file, listed] = await Promise.all([
    stat({ path }),
    call("List", folder).catch(ignoring("permission_denied", "bucket_not_found", "not_found")),
  ]);
  return { file, rights: listed?.rights ?? READ_ONLY };
}

/** @param {dfs.FileInfo} file */
function details(file) {
  const { path, size, savedBytes, lock, expiration } = file;
  const tags = Object.entries(file.tags).map(([name, value]) => badge(shown(`${name}: ${value}`)));
  const extension = extensionOf(path).toUpperCase();
  const lockedUntil = Number(lock?.retention?.untilUnixMs);
  const kind = `${extension.length < 9 ? extension : ""} ${KIND_NAMES[fileKind(path, file.contentType)]}`.trim();
  return card(
    "Details",
    facts({
      Type: html`<span class="file-type" title=${shown(file.contentType)}>${TYPE_NAMES.get(extension) ?? shown(kind)}</span>`,
      Size: html`<span title="${count(size)} bytes">${bytes(size)}</span>`,
      ...(Number(savedBytes) > 0 && { "After compression": bytes(Number(size) - Number(savedBytes)) }),
      Modified: date(file.updatedUnixMs),
      ...(file.ownerName && { "Saved by": userText(actor(file.ownerName, file.byLink)) }),
      ...(date(file.createdUnixMs) !== date(file.updatedUnixMs) && { Created: date(file.createdUnixMs) }),
      ...(lockedUntil > Date.now() && { "Locked until": date(lockedUntil) }),
      ...(lock?.legalHold && { "Legal hold": "On" }),
      ...(expiration && { "Will be deleted": date(expiration.unixMs) }),
      ...(tags.length > 0 && { Tags: tags }),
    }),
  );
}

/** @param {dfs.FileInfo | null} file */
const preview = (file) => file && html`<div class="card">${h(Media, { file })}</div>`;

/**
 * It loads by itself, so the facts and copies of a file are shown also if it cannot be read.
 * @param {{path: string, mayEdit: boolean, beginsEditing: boolean}} props
 */
function Editable({ path, mayEdit, beginsEditing }) {
  const draft = useStore(drafts)[path];
  const read = async () => {
    const file = await stat({ path });
    return { file, text: file && (await readText(file, true)) };
  };
  const refusal =
    beginsEditing && notice("info", "Only UTF-8 text can be edited here. Download this file to change it.");
  return whenLoaded(useLoad(read, []), ({ file, text }) =>
    draft || text !== null ? h(Editor, { path, file, stored: text, mayEdit, beginsEditing }) : [refusal, preview(file)],
  );
}

/** @param {Loaded & {path: string, beginsEditing: boolean}} props */
function Content({ path, file, rights, beginsEditing }) {
  const draft = useStore(drafts)[path];
  const mayBeText = draft || (file && isText(formatOf(path, file.contentType)));
  const content = mayBeText ? h(Editable, { path, mayEdit: rights.write, beginsEditing }) : preview(file);
  if (!content) {
    const trash =
      rights.versions && html`<a class="button" href=${href("trash", parentOf(path))}>Look in the trash</a>`;
    return emptyState("file", "This file is not here", "It may have been moved or deleted.", trash);
  }
  const copies = file && rights.read && h(Copies, { key: file.version, path });
  const aside = file && [details(file), copies && card("Copies", html`<div class="padded">${copies}</div>`)];
  return html`<div class="with-aside"><div class="stack file-content">${content}</div><div class="stack">${aside}</div></div>`;
}

/** @param {dfs.FileInfo} file @param {dfs.Rights} rights @param {boolean} isEdited @param {() => void} enlarge */
function buttons(file, rights, isEdited, enlarge) {
  const entry = entryOf(file.path, file);
  const items = () => actionItems([entry], rights);
  return [
    mayShare(rights) && button("Share", () => openShare(entry, rights), { icon: "share" }),
    rights.read &&
      html`<a class="button ${isEdited ? "" : "primary"}" href=${contentUrl(file.path)} target="_blank">${icon("download")}Download</a>`,
    rights.read && formatOf(file.path, file.contentType) !== "none" && iconButton("expand", "Open the viewer", enlarge),
    items().some(Boolean) && menuButton("More actions", items),
  ];
}

/** @param {import("../lib/route.js").Route} route */
export function FileView({ path, query }) {
  const { tab, cursor, viewer, edit } = query;
  useLive(path);
  const isEdited = Boolean(useStore(drafts)[path]);
  const root = useRoot(path) ?? `/${bucketOf(path)}/`;
  const seen = useRef(/** @type {dfs.FileInfo | null} */ (null));
  /** The page follows a file that is renamed, with its draft. @param {AbortSignal} signal */
  const follow = async (signal) => {
    const found = await load(path);
    if (found.file) await adoptDraft(found.file);
    const edited = drafts.value[path]?.file;
    // Another file may have taken the name.
    const former = found.file ? edited?.serial !== found.file.serial && edited : (seen.current ?? edited);
    const moved = former && (await renamed(former, root));
    if (moved && moved.path !== path && !signal.aborted && moveDraft(path, moved.path))
      replaceRoute(href("file", moved.path, query));
    seen.current = found.file;
    return found;
  };
  const loaded = useLoad(follow, []);
  const { file, rights = READ_ONLY } = loaded.data ?? {};
  /** @param {string} [viewer] */
  const showViewer = (viewer) => replaceRoute(href("file", path, { ...query, viewer }));
  const sections = { Preview: href("file", path), Versions: href("file", path, { tab: "versions" }) };
  return [
    breadcrumbs(path),
    pageHeader(userText(nameOf(path)), null, file && buttons(file, rights, isEdited, () => showViewer("1"))),
    rights.versions && tabs(tab ? "Versions" : "Preview", sections),
    whenLoaded(loaded, (data) =>
      tab ? h(Versions, { path, cursor, rights }) : h(Content, { path, beginsEditing: Boolean(edit), ...data }),
    ),
    viewer &&
      file &&
      h(Viewer, {
        entries: [entryOf(path, file)],
        index: 0,
        onIndex() {},
        close: () => showViewer(),
        source: consoleSource,
      }),
  ];
}
