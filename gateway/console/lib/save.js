// Downloads what the page itself has made.

const KEEP_MS = 60_000;

/** @param {string} name @param {BlobPart[]} parts */
export function saveAs(name, ...parts) {
  // With a type that a browser shows, the URL would be a document of this origin.
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_MS);
}
