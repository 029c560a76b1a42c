// Text, Markdown and CSV. Of a large file only the head is read.
import { h } from "preact";
import { bytes, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { decodeText } from "../../lib/text.js";
import { lazy } from "../../ui/lazy.js";
import { skeleton } from "../../ui/widgets.js";
import { formatOf, MAX_TEXT_BYTES } from "./formats.js";
import { notLoaded, useContent, withoutPreview } from "./loading.js";

/** @import { PreviewProps } from "./loading.js" */

const HEAD_BYTES = 256 << 10;

const Markdown = lazy(async () => (await import("./markdown.js")).Markdown);
const Csv = lazy(async () => (await import("./csv.js")).Csv);

/** `note` says what is left out. @param {{name: string, text: string, note?: string}} props */
export function TextDocument({ name, text, note }) {
  const format = formatOf(name);
  const plain = () => html`<pre class="text" dir="auto">${text}</pre>`;
  return html`
    <div class="document document-${format} scrolls" tabindex="0" role="group" aria-label="Content of ${shown(name)}">
      ${note && html`<p class="document-note">${note}</p>`}
      ${format === "markdown" ? h(Markdown, { text }) : format === "csv" ? h(Csv, { name, text }) : plain()}
    </div>`;
}

/** Null: it is no text. @param {PreviewProps} props @param {AbortSignal} signal */
async function read({ entry, source, url }, signal) {
  const size = Number(entry.info?.size ?? Infinity);
  // Also for a small file, which may have grown since it was listed.
  const limit = size > MAX_TEXT_BYTES ? HEAD_BYTES : MAX_TEXT_BYTES;
  const response = await source.fetch(url, { signal, headers: { range: `bytes=0-${limit - 1}` } });
  const total = Number(response.headers.get("content-range")?.split("/")[1] ?? size);
  if (response.status !== 206 && total > limit) {
    await response.body?.cancel();
    throw new Error("a proxy does not pass on requests for a part of a file");
  }
  const isHead = total > limit;
  const text = decodeText(new Uint8Array(await response.arrayBuffer()), isHead)?.text;
  if (text === undefined) return null;
  if (!isHead) return { text };
  const note = `This is the first ${bytes(limit)} of ${bytes(total)}. Download the file to see all of it.`;
  // Half a line could be taken for a whole one: 12 for 12,400.
  return { text: text.slice(0, text.lastIndexOf("\n") + 1) || text, note };
}

/** @param {PreviewProps} props */
export function TextPreview(props) {
  const { data, error, retry } = useContent((signal) => read(props, signal));
  if (error) return notLoaded(props, error, retry);
  if (data === null) return withoutPreview(props, "No preview", "This kind of file opens in a program on your device.");
  return data ? h(TextDocument, { name: props.entry.name, ...data }) : skeleton();
}
