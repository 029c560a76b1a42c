// Where the viewer and thumbnails get content from. The recipient's page has a source of its own.
import { contentUrl, queryString, request } from "../../lib/api.js";
import { hasThumbnail } from "./formats.js";

/**
 * What is used of a listing's entry.
 * @typedef {object} Viewable
 * @property {string} path
 * @property {string} name
 * @property {boolean} [isFolder]
 * @property {{size: string | number, version?: string, updatedUnixMs?: string | number, contentType?: string}} [info]
 */

/**
 * @typedef {object} Source
 * @property {(entry: Viewable) => string | null} content The URL of its bytes. Null: it may not be previewed.
 * @property {(entry: Viewable, size: "grid" | "viewer") => string | null} thumbnail Null: it has none.
 * @property {(entry: Viewable) => string} download A URL for `<a download>`.
 * @property {(url: string, init?: RequestInit) => Promise<Response>} fetch Rejects unless the status is 2xx.
 */

/** It names the entry's version, so all ranges are of one content, and earlier versions can be viewed. @type {Source} */
export const consoleSource = {
  content: ({ path, info }) => contentUrl(path, info?.version),
  download: ({ path, info }) => contentUrl(path, info?.version),
  thumbnail: ({ path, info }, size) =>
    info && hasThumbnail(path) ? `/thumbnail?${queryString({ path, version: info.version, size })}` : null,
  fetch: request,
};
