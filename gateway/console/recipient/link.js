// Requests with the share link that this page was opened with. Paths are relative to it, and a folder's is empty or ends with a slash.

import { hasThumbnail } from "../files/viewer/formats.js";
import { compareNames } from "../lib/order.js";
import { reloadViews } from "../lib/state.js";

/** @import { Source, Viewable } from "../files/viewer/source.js" */
/** @typedef {{name: string, size: number, updated_at: string}} SharedFile */
/** @typedef {{title?: string, shared_by?: string}} Caption */
/** @typedef {"chosen_users" | "link_holders" | "all_users" | "anyone"} Readers */
/** @typedef {Caption & {kind: "upload", bytes_left: number, files_left: number, expires_at: string | null, readers?: Readers, asks_name?: boolean}} Allowance */
/** @typedef {Caption & {name: string, limited: boolean, expires_at?: string | null}} Terms */
/** @typedef {Terms & {kind: "file", file: SharedFile}} FileFacts */
/** @typedef {Terms & {kind: "folder", folders: string[], files: SharedFile[], next_page: string | null}} FolderFacts */

export const LINK = location.pathname.split("/", 3).join("/");

/** A part of a folder ends with the server's page that reaches this. */
const PART_ENTRIES = 1000;

/** The server's fixed sentences, or ours for what did not come from it. */
export class Refusal extends Error {
  /** @param {{code: string, title: string, detail: string}} cause */
  constructor({ code, title, detail }) {
    super(`${title}. ${detail}`);
    this.code = code;
    this.title = title;
    this.detail = detail;
  }
}

/** @type {(error: unknown, ...codes: string[]) => boolean} */
export const isRefusal = (error, ...codes) => error instanceof Refusal && codes.includes(error.code);

/** @param {string} path */
export function urlOf(path) {
  const segments = path.split("/");
  // A browser would resolve them, and could leave the link.
  const hasDots = segments.some((segment) => segment === "." || segment === "..");
  return `${LINK}/${hasDots ? encodeURIComponent(path) : segments.map(encodeURIComponent).join("/")}`;
}

/** @param {string} url @param {RequestInit} init */
async function request(url, init = {}) {
  const response = await fetch(url, init).catch(() => {
    init.signal?.throwIfAborted();
    throw new Refusal({ code: "offline", title: "The server cannot be reached", detail: "Check your connection." });
  });
  if (response.ok) return response;
  // A proxy, or a gateway that is full, sends HTML.
  const cause = await response.json().catch(() => null);
  const fallback = { code: "unavailable", title: "This does not work now", detail: "Try again in a moment." };
  throw new Refusal(cause?.title ? cause : fallback);
}

/** @type {(path?: string, page?: string, signal?: AbortSignal) => Promise<FileFacts | FolderFacts | Allowance>} */
export const readFacts = async (path = "", page = "", signal = undefined) =>
  (await request(`${urlOf(path)}?json${page && `&page=${encodeURIComponent(page)}`}`, { signal })).json();

/** Of a large folder only the part from `page` on. @param {string} path @param {string} page @param {AbortSignal} signal */
export async function readPart(path, page, signal) {
  const facts = await readFacts(path, page, signal);
  while (facts.kind === "folder" && facts.next_page && facts.folders.length + facts.files.length < PART_ENTRIES) {
    const next = /** @type {FolderFacts} */ (await readFacts(path, facts.next_page, signal));
    facts.folders.push(...next.folders);
    facts.files.push(...next.files);
    facts.next_page = next.next_page;
  }
  return facts;
}

/** Sets the cookie that stands for the password. @param {string} password */
export function unlock(password) {
  const basic = btoa(String.fromCharCode(...new TextEncoder().encode(`:${password}`)));
  return request(`${LINK}?unlock`, { headers: { authorization: `Basic ${basic}` }, cache: "no-store" });
}

/** @type {(folder: string, file: SharedFile) => Viewable} */
export const fileEntry = (folder, { name, size, updated_at }) => ({
  path: folder + name,
  name,
  info: { size, updatedUnixMs: Date.parse(updated_at) },
});

/** Folders first, in natural order. @type {(folder: string, facts: FolderFacts) => Viewable[]} */
export const entriesOf = (folder, { folders, files }) => [
  ...folders.toSorted(compareNames).map((name) => ({ path: `${folder}${name}/`, name, isFolder: true })),
  ...files.toSorted((one, other) => compareNames(one.name, other.name)).map((file) => fileEntry(folder, file)),
];

/** A link with a download limit has no previews. @type {(terms: Terms) => Source} */
export const sourceOf = ({ limited }) => ({
  content: ({ path }) => (limited ? null : `${urlOf(path)}?preview`),
  thumbnail: ({ path, name }, size) => (limited || !hasThumbnail(name) ? null : `${urlOf(path)}?thumbnail=${size}`),
  download: ({ path }) => `${urlOf(path)}?download`,
  fetch: (url, init) =>
    request(url, init).catch((error) => {
      // The page then asks for it again.
      if (isRefusal(error, "needs_password")) reloadViews();
      throw error;
    }),
});
