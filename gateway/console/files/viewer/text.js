// Text, Markdown and CSV. Of a large file only the head is read.
import { h } from "preact";
import { useMemo, useState } from "preact/hooks";
import { bytes, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { decodeText, ENCODINGS } from "../../lib/text.js";
import { lazy } from "../../ui/lazy.js";
import { skeleton } from "../../ui/widgets.js";
import { formatOf, MAX_TEXT_BYTES } from "./formats.js";
import { notLoaded, useContent, withoutPreview } from "./loading.js";

/** @import { PreviewProps } from "./loading.js" */

const HEAD_BYTES = 256 << 10;

const Markdown = lazy(async () => (await import("./markdown.js")).Markdown);
const Csv = lazy(async () => (await import("./csv.js")).Csv);

/** `note` says what is left out. @param {{name: string, text: string, note?: string | false, tools?: import("../../lib/html.js").Children}} props */
export function TextDocument({ name, text, note, tools }) {
  const format = formatOf(name);
  const plain = () => html`<pre class="text" dir="auto">${text}</pre>`;
  return html`
    <div class="document document-${format} scrolls" tabindex="0" role="group" aria-label="Content of ${shown(name)}">
      ${tools}${note && html`<p class="document-note">${note}</p>`}
      ${format === "markdown" ? h(Markdown, { text }) : format === "csv" ? h(Csv, { name, text }) : plain()}
    </div>`;
}

/** @param {PreviewProps} props @param {AbortSignal} signal */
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
  const content = new Uint8Array(await response.arrayBuffer());
  const note = isHead && `This is the first ${bytes(limit)} of ${bytes(total)}. Download the file to see all of it.`;
  return { content, note };
}

/** @param {PreviewProps & Awaited<ReturnType<typeof read>>} props */
function DecodedText({ content, note, ...props }) {
  const [chosen, choose] = useState(/** @type {string | undefined} */ (undefined));
  const decoded = useMemo(() => decodeText(content, Boolean(note), chosen), [content, chosen]);
  /** @param {{target: HTMLSelectElement}} event */
  const onChange = ({ target }) => choose(target.value);
  const choice = html`
    <select aria-label="Encoding" value=${chosen ?? decoded?.encoding ?? "utf-8"} onChange=${onChange}>
      ${ENCODINGS.map(([value, label]) => html`<option value=${value}>${label}</option>`)}
    </select>`;
  if (!decoded)
    return withoutPreview(
      props,
      "No preview",
      "If this file is text, choose its encoding. Otherwise download it.",
      choice,
    );
  const { text: all, encoding } = decoded;
  // ISO-2022-JP is valid UTF-8 too, with escapes.
  const isInDoubt = chosen || encoding === "windows-1252" || all.includes("\x1b");
  const tools =
    isInDoubt &&
    html`<p class="document-note document-encoding">This file does not name its encoding. If letters look wrong, choose another.${choice}</p>`;
  // Half a line could be taken for a whole one: 12 for 12,400.
  const text = (note && all.slice(0, all.lastIndexOf("\n") + 1)) || all;
  return h(TextDocument, { name: props.entry.name, text, note, tools });
}

/** @param {PreviewProps} props */
export function TextPreview(props) {
  const { data, error, retry } = useContent((signal) => read(props, signal));
  if (error) return notLoaded(props, error, retry);
  return data ? h(DecodedText, { ...props, ...data }) : skeleton();
}
