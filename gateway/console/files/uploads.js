// The queue of uploads. It goes on while the user looks at other views.
import { account, hasCode } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { reloadViews, Store } from "../lib/state.js";
import { exists } from "./operations/lookup.js";
import { freePath } from "./operations/names.js";
import { Rate } from "./operations/rate.js";
import { AT_ONCE, current, sendFile, setPaused } from "./transfer.js";

/** @import { Source } from "./transfer.js" */
/** `taken`: the version that was in its way. @typedef {Source & {sent: number, why?: string, keepBoth?: boolean, taken?: string}} Upload */

const emptyQueue = () => ({
  waiting: /** @type {Upload[]} */ ([]),
  running: /** @type {Set<Upload>} */ (new Set()),
  conflicts: /** @type {Upload[]} */ ([]),
  failures: /** @type {Upload[]} */ ([]),
  skipped: /** @type {Upload[]} */ ([]),
  user: "",
  rate: new Rate(0),
  done: 0,
  sentBytes: 0,
  totalBytes: 0,
  abort: new AbortController(),
});

export const uploads = new Store(emptyQueue());
const redraw = () => uploads.set(uploads.value);
addEventListener("beforeunload", (event) => uploads.value.running.size && event.preventDefault());
// The next user of this tab must neither see nor finish them.
account.listeners.add(() => account.value && account.value.principalId !== uploads.value.user && clearUploads());

/** Before files are chosen or dropped. The count goes on while anything earlier still runs or is listed in the tray. */
export function restartCount() {
  const { running, conflicts, failures, skipped } = uploads.value;
  if (!(running.size + conflicts.length + failures.length + skipped.length)) uploads.value.done = 0;
}

/** @param {Source[]} sources */
export function enqueue(sources) {
  const queue = uploads.value;
  if (sources.length && !queue.running.size) {
    setPaused(false);
    Object.assign(queue, {
      user: account.value?.principalId,
      rate: new Rate(performance.now()),
      sentBytes: 0,
      totalBytes: 0,
    });
  }
  for (const source of sources) {
    queue.waiting.push({ ...source, sent: 0, why: undefined });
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
  const progress = (bytes, wasStored = false) => {
    if (!wasStored) queue.rate.add(bytes, performance.now());
    upload.sent += bytes;
    queue.sentBytes += bytes;
    redraw();
  };
  queue.running.add(upload);
  try {
    if (upload.keepBoth) Object.assign(upload, { path: await freePath(upload.path, exists), keepBoth: false });
    await sendFile(upload, queue.abort.signal, progress);
    progress(upload.file.size - upload.sent);
    queue.done++;
  } catch (error) {
    progress(-upload.sent, true);
    queue.totalBytes -= upload.file.size;
    if (hasCode(error, "already_exists", "version_mismatch")) {
      const other = await current(upload.path).catch(() => null);
      queue.conflicts.push({ ...upload, taken: other?.version });
    } else queue.failures.push({ ...upload, why: errorText(error) });
  }
  queue.running.delete(upload);
  enqueue([]);
  reloadViews();
}

/** For all files whose names are taken. @param {"both" | "replace" | "skip"} choice */
export function resolveConflicts(choice) {
  const queue = uploads.value;
  const conflicts = queue.conflicts.splice(0);
  if (choice === "skip") queue.skipped = queue.skipped.concat(conflicts);
  const again = conflicts.map((upload) => ({
    ...upload,
    replace: choice === "replace" && (upload.taken ?? false),
    keepBoth: choice === "both",
  }));
  enqueue(choice === "skip" ? [] : again);
}

/** @param {boolean} paused */
export function pauseUploads(paused) {
  setPaused(paused);
  uploads.value.rate = new Rate(performance.now());
  redraw();
}

/** Parts that have arrived stay, as an unfinished upload. */
export function clearUploads() {
  uploads.value.abort.abort();
  setPaused(false);
  uploads.set(emptyQueue());
}
