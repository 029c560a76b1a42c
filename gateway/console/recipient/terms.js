// What the pages of a link say about it.
import { date, shown } from "../lib/format.js";

/** @param {{expires_at?: string | null}} facts */
export const expiry = ({ expires_at }) => expires_at && `Link expires ${date(Date.parse(expires_at))}`;

/** @param {import("./link.js").Caption} facts */
export const sharedBy = ({ shared_by }) => shared_by && `Shared by ${shown(shared_by)}`;

/** What is false is left out. @param {unknown[]} parts */
export const summary = (...parts) => parts.filter(Boolean).join(" · ");
