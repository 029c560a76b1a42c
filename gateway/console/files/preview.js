// One version of a file, as the editor and comparisons need it.
import { h } from "preact";
import { contentUrl, request } from "../lib/api.js";
import { emptyState } from "../ui/widgets.js";
import { entryOf } from "./listing.js";
import { formatOf, isText, MAX_TEXT_BYTES } from "./viewer/formats.js";
import { Preview } from "./viewer/preview.js";
import { consoleSource } from "./viewer/source.js";

/** Whether its versions are compared side by side, and not line by line. @param {string} path */
export const isMedia = (path) => ["image", "video", "audio", "pdf"].includes(formatOf(path));

export const noPreview = () =>
  emptyState(
    "file",
    "These versions cannot be compared here",
    "That works for images, audio, video, PDF, and UTF-8 text up to 1 MiB. Download them to compare them.",
  );

/** With its byte order mark and line endings. Null: it is too long, or not UTF-8. @param {dfs.FileInfo} file */
export async function readText({ path, version, size, contentType }, isCurrent = false) {
  if (Number(size) > MAX_TEXT_BYTES || !isText(formatOf(path, contentType))) return null;
  // Once it is replaced, `version` needs the right to history. Content newer than `version` cannot be saved over unseen.
  const content = await (await request(contentUrl(path, isCurrent ? undefined : version))).arrayBuffer();
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(content);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** @param {{file: dfs.FileInfo}} props */
export const Media = ({ file }) => h(Preview, { entry: entryOf(file.path, file), source: consoleSource });
