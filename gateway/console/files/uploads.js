// The queue of uploads. It goes on while the user looks at other views.
import { hasCode } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { reloadViews, Store } from "../lib/state.js";
import { AT_ONCE, sendFile } from "./transfer.js";

/** @import { Source } from "./transfer.js" */
/** @typedef {Source & {sent: number, error?: string}} Upload */

const emptyQueue = () => ({
  waiting: /** @type {Upload[]} */ ([]),
  running: /** @type {Set<Upload>} */ (new Set()),
  conflicts: /** @type {Upload[]} */ ([]),
  failures: /** @type {Upload[]} */ ([]),
  done: 0,
  sentBytes: 0,
  totalBytes: 0,
  abort: new AbortController(),
});

export const uploads = new Store(emptyQueue());
const redraw = () => uploads.set(uploads.value);
addEventListener("beforeunload", (event) => uploads.value.running.size && event.preventDefault());

/** @param {Source[]} sources */
export function enqueue(sources) {
  const queue = uploads.value;
  for (const source of sources) {
    queue.waiting.push({ ...source, sent: 0 });
    queue.totalBytes += source.file.size;
  }
  while (queue.running.size < AT_ONCE) {
    const upload = queue.waiting.shift();
    if (!upload) break;
    run(upload);
  }
  redraw();
}

/** @param {Upload} upload */
async function run(upload) {
  const queue = uploads.value;
  /** @param {number} bytes */
  const progress = (bytes) => {
    upload.sent += bytes;
    queue.sentBytes += bytes;
    redraw();
  };
  queue.running.add(upload);
  try {
    await sendFile(upload, queue.abort.signal, progress);
    progress(upload.file.size - upload.sent);
    queue.done++;
  } catch (error) {
    progress(-upload.sent);
    queue.totalBytes -= upload.file.size;
    const list = hasCode(error, "already_exists", "version_mismatch") ? queue.conflicts : queue.failures;
    list.push({ ...upload, error: errorText(error) });
  }
  queue.running.delete(upload);
  enqueue([]);
  reloadViews();
}

/** Parts that have arrived stay, as an unfinished upload. */
export function clearUploads() {
  uploads.value.abort.abort();
  uploads.set(emptyQueue());
}
