// Opens the Share dialog. Every listing imports this, so the dialog's code is loaded on demand.
import { h } from "preact";
import { nameOf } from "../lib/route.js";
import { lazy } from "../ui/lazy.js";
import { openDialog } from "../ui/overlays.js";

const ShareDialog = lazy(async () => (await import("./dialog.js")).ShareDialog);

/** @param {dfs.Rights | null | undefined} rights */
export const mayShare = (rights) => Boolean(rights?.share || rights?.link || rights?.publish);

/**
 * @param {{path: string}} entry A file, a folder or a bucket.
 * @param {dfs.Rights | null} [rights] Those of its listing. Without them the dialog waits for the server.
 */
export function openShare({ path }, rights) {
  /** @param {string} other */
  const open = (other) => openShare({ path: other });
  openDialog(`Share ${nameOf(path)}`, h(ShareDialog, { path, rights: rights ?? undefined, open }));
}
