// Which preview a file gets.
import { extensionOf, fileKind } from "../../lib/kinds.js";

/** @typedef {"image" | "video" | "audio" | "pdf" | "markdown" | "csv" | "text" | "none"} Format */

/** Up to this size a text is shown whole, and can be edited. */
export const MAX_TEXT_BYTES = 1 << 20;

/** Images that only some browsers decode, if any. */
const UNCOMMON_IMAGES = ["heic", "heif", "tif", "tiff", "dng", "cr2", "nef", "arw", "psd"];

/** Whether the gateway is worth asking for one. @param {string} name */
export const hasThumbnail = (name) => ["jpg", "jpeg", "png", "webp", "gif"].includes(extensionOf(name));

/**
 * A file of an unknown kind is tried as text.
 * @param {string} name
 * @param {string} [contentType]
 * @returns {Format}
 */
export function formatOf(name, contentType) {
  const [kind, extension] = [fileKind(name, contentType), extensionOf(name)];
  if (extension === "md" || extension === "markdown") return "markdown";
  if (extension === "csv" || extension === "tsv") return "csv";
  if (UNCOMMON_IMAGES.includes(extension)) return "none";
  if (kind === "image" || kind === "video" || kind === "audio" || kind === "pdf") return kind;
  return kind === "text" || kind === "code" || kind === "file" ? "text" : "none";
}

/** @param {Format} format */
export const isText = (format) => format === "text" || format === "markdown" || format === "csv";

/** As far as name and size tell. @param {import("./source.js").Viewable} entry */
export const looksEditable = ({ name, info }) =>
  Number(info?.size) <= MAX_TEXT_BYTES && ["text", "code"].includes(fileKind(name, info?.contentType));
