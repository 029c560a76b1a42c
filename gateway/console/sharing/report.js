// Who can read and write a path, and why. `dfsctl access` shows the same call.
import { call, ignoring } from "../lib/api.js";
import { html } from "../lib/html.js";
import { compareNames } from "../lib/order.js";
import { useLoad } from "../lib/state.js";
import { userText, whenLoaded } from "../ui/widgets.js";
import { granteeSymbol, roundIcon, titledList } from "./items.js";
import { rightsText } from "./public.js";
import { ALL_USERS, EVERYONE, granteeName } from "./roles.js";

/** The widest come first. @type {dfs.ReaderKind[]} */
const KINDS = [
  "READER_KIND_PUBLIC",
  "READER_KIND_IPFS",
  "READER_KIND_ALL_USERS",
  "READER_KIND_GROUP",
  "READER_KIND_USER",
  "READER_KIND_LINK",
];

/** Null: the servers are too old. @param {string} path @param {AbortSignal} signal */
async function load(path, signal) {
  const entries = [];
  for (let cursor = ""; ; ) {
    signal.throwIfAborted();
    const page = await call("ExplainAccess", { path, cursor }).catch(ignoring("unimplemented"));
    if (!page) return null;
    entries.push(...page.entries);
    cursor = page.nextCursor;
    if (cursor) continue;
    entries.sort((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) || compareNames(a.name, b.name));
    return { entries, fileAcls: page.fileAcls };
  }
}

/** @param {dfs.AccessEntry} entry */
function who({ kind, name }) {
  if (kind === "READER_KIND_LINK") return { symbol: roundIcon("link"), title: userText(`Link of ${name}`) };
  if (kind === "READER_KIND_IPFS") return { symbol: roundIcon("globe"), title: "Anyone, over IPFS" };
  const audience = kind === "READER_KIND_PUBLIC" ? EVERYONE : kind === "READER_KIND_ALL_USERS" && ALL_USERS;
  const grantee = { name: audience || name, group: kind === "READER_KIND_GROUP" };
  return { symbol: granteeSymbol(grantee), title: userText(granteeName(grantee.name)) };
}

/** @param {dfs.AccessEntry} entry @returns {import("./items.js").Item} */
export const entryItem = (entry) => ({
  key: `${entry.kind} ${entry.name} ${entry.linkId}`,
  ...who(entry),
  details: [
    html`<strong>${rightsText(entry)}</strong>`,
    ...entry.reasons.map(({ summary }) => userText(summary)),
    entry.moreReasons && "and more",
  ],
});

/** @param {{path: string}} props */
export function AccessReport({ path }) {
  return whenLoaded(
    useLoad((signal) => load(path, signal), [path]),
    (report) =>
      report
        ? [
            titledList("Who has access", report.entries.map(entryItem)),
            report.fileAcls && html`<small>Files in this folder can have ACLs of their own.</small>`,
          ]
        : html`<small>Administrators have access too. These servers cannot list policies and ACLs.</small>`,
  );
}
