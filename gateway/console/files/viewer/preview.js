// The content of one file, in the viewer or on a page. None of it becomes a document: pictures and sound are in elements that run
// nothing, PDF is painted, and all else is text nodes. The libraries are loaded when a file needs them.
import { h } from "preact";
import { html } from "../../lib/html.js";
import { lazy } from "../../ui/lazy.js";
import { formatOf } from "./formats.js";
import { withoutPreview } from "./loading.js";
import { ImagePreview, Player } from "./media.js";
import { TextPreview } from "./text.js";

/** @import { Source, Viewable } from "./source.js" */

const PdfPreview = lazy(async () => (await import("./pdf.js")).PdfPreview);

/** @param {{entry: Viewable, source: Source}} file */
function content(file) {
  const { entry, source } = file;
  const [url, format] = [source.content(entry), formatOf(entry.name, entry.info?.contentType)];
  if (!url)
    return withoutPreview(file, "No preview", "This link allows a limited number of downloads, and no previews.");
  if (Number(entry.info?.size) === 0) return withoutPreview(file, "This file is empty", "There is nothing to show.");
  if (format === "none")
    return withoutPreview(file, "No preview", "This kind of file opens in a program on your device.");
  const props = { key: url, entry, source, url };
  if (format === "image") return h(ImagePreview, props);
  if (format === "pdf") return h(PdfPreview, props);
  return format === "video" || format === "audio" ? h(Player, { ...props, format }) : h(TextPreview, props);
}

/** @param {{entry: Viewable, source: Source}} file */
export const Preview = (file) => html`<div class="preview">${content(file)}</div>`;
