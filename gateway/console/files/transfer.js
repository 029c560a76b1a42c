// Sends one file. A large one goes in parts, and a part that the cluster has with the same SHA-256 is not sent again.
import { ApiError, account, call, ignoring, queryString, request } from "../lib/api.js";
import { sha256 } from "../lib/insecure-context.js";
import { sleep } from "../lib/state.js";
import { isTransient } from "./operations/lookup.js";

export const AT_ONCE = 3;
/** Parts are whole chunks, so that equal content is still stored once. */
const CHUNK_BYTES = 4 << 20;
const MAX_PARTS = 10_000;
/** With the pauses below, about five minutes. */
const MAX_TRIES = 64;

/** `replace`: the version that the user has agreed to replace. @typedef {{path: string, file: File, replace: string | false}} Source */

/**
 * The gateway stores the content only if it has the hash.
 * @param {Record<string, string | number>} query
 * @param {Blob} body
 * @param {{hash?: string, signal?: AbortSignal}} options
 * @returns {Promise<{version: string, digest: string}>}
 */
export async function put(query, body, { hash, signal } = {}) {
  const headers = { "x-amz-checksum-sha256": hash ?? (await sha256(await body.arrayBuffer())) };
  return (await request(`/content?${queryString(query)}`, { method: "PUT", body, headers, signal })).json();
}

/** Aborted while uploads are paused. */
let pausing = new AbortController();
let resumed = Promise.withResolvers();
export const isPaused = () => pausing.signal.aborted;

/** A pause breaks off the parts that are on their way, so that it frees the line at once. @param {boolean} paused */
export function setPaused(paused) {
  if (paused) return pausing.abort();
  if (!isPaused()) return;
  resumed.resolve(null);
  [pausing, resumed] = [new AbortController(), Promise.withResolvers()];
}

/** The requests whose last try has failed. @type {Set<unknown>} */
const failing = new Set();
export const isFailing = () => failing.size > 0;

/** @template T @param {AbortSignal} canceled @param {(signal: AbortSignal) => Promise<T>} work */
async function retrying(canceled, work) {
  try {
    for (let tries = 1; ; ) {
      while (isPaused()) await resumed.promise;
      canceled.throwIfAborted();
      const paused = pausing.signal;
      try {
        return await work(AbortSignal.any([canceled, paused]));
      } catch (error) {
        if (paused.aborted) continue;
        if (tries === MAX_TRIES || !isTransient(error)) throw error;
        failing.add(work);
        await sleep(Math.min(5000, 500 * tries++));
      }
    }
  } finally {
    failing.delete(work);
  }
}

let sending = 0;
/** @type {((value?: unknown) => void)[]} */
const waiting = [];

/** Bounds memory and connections for all files together. @param {() => Promise<unknown>} work */
async function withSlot(work) {
  if (sending < AT_ONCE) sending++;
  else await new Promise((resolve) => waiting.push(resolve));
  try {
    await work();
  } finally {
    const next = waiting.shift();
    if (next) next();
    else sending--;
  }
}

/** A user may be allowed to write and not to read. @param {string} path */
export async function current(path) {
  const info = await call("Stat", { file: { path } }).catch(ignoring("not_found", "permission_denied"));
  return info?.deleted ? null : info;
}

/** @param {dfs.FileInfo | null} existing @param {Source["replace"]} replace */
function versionToReplace(existing, replace) {
  if (existing && existing.version !== replace) throw new ApiError("already_exists", "a file with this name exists");
  return existing?.version ?? "0";
}

/** @param {Source} source @param {AbortSignal} signal */
async function sendWhole({ path, file, replace }, signal) {
  const [hash, existing] = await Promise.all([file.arrayBuffer().then(sha256), current(path)]);
  if (existing?.userMetadata[":checksum-sha256"] === hash) return;
  await put({ path, if_version: versionToReplace(existing, replace) }, file, { hash, signal });
}

/** Only uploads that this browser has begun are resumed: another program may still be writing its own. @param {string} path */
export const resumeKey = (path) => `upload:${account.value?.principalId}:${path}`;

/** @param {Source} source */
async function beginOrResume({ path, file }) {
  /** @type {dfs.PartInfo[]} */
  const parts = [];
  const known = localStorage.getItem(resumeKey(path));
  while (known) {
    const page = await call("ListParts", { uploadId: known, after: parts.at(-1)?.number }).catch(
      ignoring("upload_not_found"),
    );
    if (!page) break;
    parts.push(...page.parts);
    if (!page.more) return { uploadId: known, parts };
  }
  const { uploadId } = await call("BeginUpload", { path, contentType: file.type });
  localStorage.setItem(resumeKey(path), uploadId);
  return { uploadId, parts: [] };
}

/** @param {Source} source @param {AbortSignal} canceled @param {(bytes: number, wasStored: boolean) => void} progress */
export async function sendFile(source, canceled, progress) {
  const { path, file, replace } = source;
  const failed = new AbortController();
  const signal = AbortSignal.any([canceled, failed.signal]);
  const partBytes = Math.max(2, Math.ceil(file.size / MAX_PARTS / CHUNK_BYTES)) * CHUNK_BYTES;
  if (file.size <= partBytes) return withSlot(() => retrying(signal, (signal) => sendWhole(source, signal)));

  const ifVersion = versionToReplace(await retrying(signal, () => current(path)), replace);
  const { uploadId, parts } = await retrying(signal, () => beginOrResume(source));
  /** @type {string[]} */
  const digests = [];
  /** @param {number} part */
  const sendPart = async (part) => {
    const content = file.slice((part - 1) * partBytes, part * partBytes);
    const hash = await sha256(await content.arrayBuffer());
    const stored = parts.find(({ number, checksum }) => number === part && checksum?.value === hash)?.etag;
    /** @param {AbortSignal} signal */
    const send = (signal) => put({ path, upload: uploadId, part }, content, { hash, signal });
    digests[part - 1] = (stored ?? (await retrying(signal, send))).digest;
    progress(content.size, Boolean(stored));
  };
  let begun = 0;
  const work = async () => {
    while (begun * partBytes < file.size && !signal.aborted) {
      const part = ++begun;
      await withSlot(() => sendPart(part)).catch((error) => failed.abort(error));
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  await retrying(signal, () => call("FinishUpload", { uploadId, ifVersion, digests: digests.join(" ") }));
  localStorage.removeItem(resumeKey(path));
}
