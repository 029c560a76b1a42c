// Text, Markdown and CSV. Of a large file only the head is read.
import { h } from "preact";
import { useMemo, useState } from "preact/hooks";
import { bytes, shown } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { decodeText, LEGACY_ENCODINGS } from "../../lib/text.js";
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
  const content = new Uint8Array(await response.arrayBuffer());
  const decoded = decodeText(content, isHead);
  const note = isHead && `This is the first ${bytes(limit)} of ${bytes(total)}. Download the file to see all of it.`;
  return decoded && { ...decoded, content, note };
}

/** @param {{name: string, file: NonNullable<Awaited<ReturnType<typeof read>>>}} props */
function DecodedText({ name, file }) {
  const { content, note } = file;
  const [encoding, setEncoding] = useState(file.encoding);
  const text = useMemo(() => {
    const all =
      encoding === file.encoding ? file.text : new TextDecoder(encoding).decode(content, { stream: Boolean(note) });
    // Half a line could be taken for a whole one: 12 for 12,400.
    return (note && all.slice(0, all.lastIndexOf("\n") + 1)) || all;
  }, [file, encoding]);
  /** @param {{target: HTMLSelectElement}} event */
  const onChange = ({ target }) => setEncoding(target.value);
  const tools =
    file.encoding === LEGACY_ENCODINGS[0][0] &&
    html`
      <p class="document-note document-encoding">
        This file does not name its encoding. If letters look wrong, choose another.
        <select aria-label="Encoding" value=${encoding} onChange=${onChange}>
          ${LEGACY_ENCODINGS.map(([value, label]) => html`<option value=${value}>${label}</option>`)}
        </select>
      </p>`;
  return h(TextDocument, { name, text, note, tools });
}

/** @param {PreviewProps} props */
export function TextPreview(props) {
  const { data, error, retry } = useContent((signal) => read(props, signal));
  if (error) return notLoaded(props, error, retry);
  if (data === null) return withoutPreview(props, "No preview", "This kind of file opens in a program on your device.");
  return data ? h(DecodedText, { name: props.entry.name, file: data }) : skeleton();
}
