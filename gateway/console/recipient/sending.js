// The queue of an upload link. Files go one after another, because unfinished uploads reserve what the link has left.
import { Rate } from "../files/operations/rate.js";
import { bytes, errorText } from "../lib/format.js";
import { reloadViews, Store, sleep } from "../lib/state.js";
import { isRefusal, readFacts, urlOf } from "./link.js";

/**
 * @typedef {object} Upload
 * @property {number} id
 * @property {File} file
 * @property {string} name In the folder.
 * @property {"waiting" | "sending" | "sent" | "failed"} state
 * @property {number} sent In bytes.
 * @property {string} [error]
 * @property {boolean} [mayRetry]
 * @property {() => void} [abort]
 */

const MAX_NAME_BYTES = 255;
const REFUSED_NAME = /^\.|[\p{Cc}/\\\u202a-\u202e\u2066-\u2069]/u;
/** For status 429, after which nothing was stored. After other failures a repetition could store the file twice. */
const BUSY_TRIES = 5;

export const uploads = new Store(/** @type {Upload[]} */ ([]));
let [isRunning, nextId] = [false, 0];
addEventListener("beforeunload", (event) => isRunning && event.preventDefault());

/** @param {Upload} upload @param {Partial<Upload>} change */
function update(upload, change) {
  Object.assign(upload, change);
  uploads.set(uploads.value);
}

/** @type {(upload: Upload, error: string, mayRetry?: boolean) => void} */
const fail = (upload, error, mayRetry = false) => update(upload, { state: "failed", sent: 0, error, mayRetry });

let speed = new Rate(0);
/** In bytes per second. 0: not known. */
export const rate = () => speed.bytesPerSecond(performance.now());

/** Only XMLHttpRequest reports progress. Status 0: no response. @param {Upload} upload @returns {Promise<XMLHttpRequest>} */
function put(upload) {
  const request = new XMLHttpRequest();
  request.open("PUT", urlOf(upload.name));
  request.upload.onprogress = ({ loaded }) => {
    speed.add(loaded - upload.sent, performance.now());
    update(upload, { sent: loaded });
  };
  update(upload, { sent: 0, abort: () => request.abort() });
  return new Promise((resolve) => {
    request.onloadend = () => resolve(request);
    request.send(upload.file);
  });
}

/** A browser that is refused while it sends may see no response, so what can be known is checked first. @param {Upload} upload */
async function send(upload) {
  const [{ name }, { size }] = [upload, upload.file];
  if (REFUSED_NAME.test(name) || new TextEncoder().encode(name).length > MAX_NAME_BYTES)
    return fail(
      upload,
      "Rename the file: its name begins with a dot, is too long, or has a backslash or invisible character.",
    );
  for (let tries = 1; ; tries++) {
    const allowance = await readFacts();
    if (upload.state !== "sending") return;
    if (allowance.kind === "upload" && size > allowance.bytes_left)
      return fail(upload, `This file is too large: the link has room for ${bytes(allowance.bytes_left)}.`);
    const response = await put(upload);
    const { status } = response;
    if (status === 201) return update(upload, { state: "sent", sent: size });
    if (upload.state !== "sending") return;
    if (status === 429 && tries < BUSY_TRIES) {
      await sleep(1000 * tries);
      continue;
    }
    if (!status)
      return fail(upload, "The connection broke off, or the file could not be read. It may not have arrived.", true);
    const isOurs = response.getResponseHeader("content-type")?.startsWith("text/plain");
    const other =
      status === 413 ? "This file is too large for the server." : `The file may not have arrived (error ${status}).`;
    return fail(upload, isOurs ? response.responseText.trim() : other, ![404, 410, 413].includes(status));
  }
}

async function run() {
  if (isRunning) return;
  isRunning = true;
  speed = new Rate(performance.now());
  const waiting = () => uploads.value.filter(({ state }) => state === "waiting");
  for (let [upload] = waiting(); upload; [upload] = waiting()) {
    update(upload, { state: "sending", abort: undefined });
    try {
      await send(upload);
    } catch (error) {
      // It concerns the link, so the other files would fare the same.
      const hasEnded = isRefusal(error, "used_up", "not_found");
      const ended = isRefusal(error, "used_up") ? "Not sent: the link is full." : "Not sent: the link has ended.";
      for (const other of [upload, ...waiting()]) fail(other, hasEnded ? ended : errorText(error), !hasEnded);
    }
    reloadViews();
  }
  isRunning = false;
}

/** @param {File[]} files @param {File[]} folders They were dropped, and cannot be sent. @param {string} sender As it was typed. */
export function enqueue(files, folders = [], sender = "") {
  const plain = sender.replace(/[\p{Cc}/\\\u202a-\u202e\u2066-\u2069]/gu, " ").replace(/^[\s.]+|\s+$/g, "");
  const prefix = plain && `${plain} - `;
  /** @type {(file: File) => Upload} */
  const added = (file) => ({ id: nextId++, file, name: prefix + file.name, state: "waiting", sent: 0 });
  const error = "A folder cannot be sent. Send the files in it, or a zip of it.";
  /** @type {Upload[]} */
  const refused = folders.map((folder) => ({ ...added(folder), state: "failed", error }));
  uploads.set([...uploads.value, ...files.map(added), ...refused]);
  run();
}

/** @param {Upload[]} failed */
export function retry(failed) {
  for (const upload of failed) update(upload, { state: "waiting" });
  run();
}

/** @param {Upload} upload */
export function cancel(upload) {
  const hasLeft = upload.state === "sending" && upload.abort && upload.sent === upload.file.size;
  fail(upload, hasLeft ? "Canceled, but it may have arrived." : "Canceled.", true);
  upload.abort?.();
}
