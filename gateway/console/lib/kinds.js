// What kind of file a name stands for. Every kind is also the name of an icon.

/** @typedef {keyof typeof EXTENSIONS | "folder" | "file"} FileKind */

const EXTENSIONS = {
  image: "png jpg jpeg gif webp avif svg bmp ico heic heif tif tiff dng cr2 nef arw psd",
  video: "mp4 m4v webm mov ogv mkv avi wmv mpg mpeg",
  audio: "mp3 m4a wav flac ogg opus aac aiff wma",
  pdf: "pdf",
  word: "doc docx odt rtf pages",
  sheet: "xls xlsx xlsm ods numbers csv tsv",
  slides: "ppt pptx odp",
  zip: "zip tar gz tgz bz2 xz zst 7z rar iso",
  code: "json yaml yml toml xml html htm css js mjs jsx ts tsx rs py go c h cpp java kt rb php sh sql ini",
  text: "txt md markdown rst log",
};

const KINDS = new Map(
  Object.entries(EXTENSIONS).flatMap(([kind, list]) =>
    list.split(" ").map((extension) => [extension, /** @type {FileKind} */ (kind)]),
  ),
);

/** In lowercase, without the dot. @param {string} name */
export const extensionOf = (name) => name.match(/[^/]\.([^./]+)$/)?.[1].toLowerCase() ?? "";

/**
 * The name counts first, because programs often store a wrong content type. A folder's name ends with a slash.
 * @param {string} name
 * @returns {FileKind}
 */
export function fileKind(name, contentType = "") {
  if (name.endsWith("/")) return "folder";
  const byType = contentType.match(/^(?:(image|video|audio|text)\/|application\/(pdf|zip)\b)/);
  return KINDS.get(extensionOf(name)) ?? /** @type {FileKind | undefined} */ (byType?.[1] ?? byType?.[2]) ?? "file";
}
