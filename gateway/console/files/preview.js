// The content of one version. Images and media get elements that run nothing; all else is text or a download.
import { useState } from "preact/hooks";
import { contentUrl, request } from "../lib/api.js";
import { shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { nameOf } from "../lib/route.js";
import { emptyState } from "../ui/widgets.js";
import { kindOf } from "./listing.js";

const MAX_TEXT_BYTES = 1 << 20;

/** @param {string} path */
export const isMedia = (path) => ["image", "video", "audio"].includes(kindOf(path));

export const noPreview = () =>
  emptyState(
    "file",
    "No preview",
    "Images, audio, video and UTF-8 text up to 1 MiB are shown here. Download this file to open it.",
  );

/** With its byte order mark and line endings. Null: it is too long, or no text. @param {dfs.FileInfo} file */
export async function readText({ path, version, size }, isCurrent = false) {
  if (Number(size) > MAX_TEXT_BYTES || /\.pdf$/i.test(path)) return null;
  // Naming a version needs the right to history. Content newer than `version` cannot be saved over unseen.
  const content = await (await request(contentUrl(path, isCurrent ? undefined : version))).arrayBuffer();
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(content);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** @param {{file: dfs.FileInfo, isCurrent?: boolean}} props */
export function Media({ file: { path, version }, isCurrent }) {
  const [broken, setBroken] = useState("");
  // The unused parameter makes the browser load a new version.
  const src = isCurrent ? `${contentUrl(path)}&seen=${version}` : contentUrl(path, version);
  if (broken === src) return noPreview();
  const [kind, name, onError] = [kindOf(path), shown(nameOf(path)), () => setBroken(src)];
  const element =
    kind === "image"
      ? html`<img src=${src} alt=${name} onError=${onError} />`
      : html`<${kind} src=${src} aria-label=${name} controls preload="metadata" onError=${onError} />`;
  return html`<div class="media">${element}</div>`;
}
