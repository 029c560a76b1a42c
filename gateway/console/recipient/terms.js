// What the pages of a link say about it.
import { date } from "../lib/format.js";

/** @param {{expires_at?: string | null}} facts */
export const expiry = ({ expires_at }) => expires_at && `Link expires ${date(Date.parse(expires_at))}`;

/** What is false is left out. @param {unknown[]} parts */
export const summary = (...parts) => parts.filter(Boolean).join(" · ");
