// Searches an audit log, newest first. The log is read forwards, so this goes back through it in windows.
import { PAGE_ROWS } from "../files/listing.js";
import { call } from "../lib/api.js";
import { count, date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field, form, select } from "../ui/forms.js";
import { badge, emptyState, pageHeader, pager, table, userText, whenLoaded } from "../ui/widgets.js";

const MAX_WINDOW = 20_000;
/** Then the user decides whether to search on. */
const MAX_WINDOWS = 30;

/** `cursor` is the number of the record before which to search. @param {Record<string, string>} query @param {AbortSignal} signal */
async function search({ member, user, path, operation, cursor }, signal) {
  const filter = { user, operation, path: path?.replace(/^(dfs:)?\/*/, "/").replace(/^\/[^/]+$/, "$&/") };
  let before = Number(cursor ?? (await call("ReadAudit", { member, last: "1" })).end);
  /** @type {dfs.AuditEntry[]} */
  let entries = [];
  for (let round = 0; before > 1 && entries.length <= PAGE_ROWS && round < MAX_WINDOWS; round++) {
    const start = Math.max(1, before - Math.min(MAX_WINDOW, 2 * PAGE_ROWS * 4 ** round));
    const found = [];
    for (let [next, place] = [start, "0"]; next < before; ) {
      signal.throwIfAborted();
      const page = await call("ReadAudit", { member, filter, next: String(next), place });
      found.push(...page.entries.filter(({ number }) => Number(number) < before));
      if (Number(page.next) <= next) break;
      [next, place] = [Number(page.next), page.place];
    }
    entries = entries.concat(found.reverse());
    before = start;
  }
  if (entries.length > PAGE_ROWS) before = Number(entries[PAGE_ROWS - 1].number);
  return { entries: entries.slice(0, PAGE_ROWS), older: before > 1 ? String(before) : "" };
}

function address(base64 = "") {
  const octets = [...atob(base64)].map((octet) => octet.charCodeAt(0));
  if (octets.length <= 4) return octets.join(".");
  return octets.flatMap((high, index) => (index % 2 ? [] : (high * 256 + octets[index + 1]).toString(16))).join(":");
}

/** @param {dfs.AuditEntry} entry */
function outcome({ record }) {
  if (record?.event) return badge(record.event, "warn");
  return record?.error
    ? badge(Number(record.count) > 1 ? `Refused ${count(record.count)}×` : "Refused", "bad")
    : badge("Done", "ok");
}

/** @param {dfs.AuditEntry} entry */
const operation = ({ record }) => html`
  <strong>${userText(record?.asked?.operation ?? "")}</strong> ${userText(record?.asked?.path ?? "")}
  <small>${userText(record?.asked?.details ?? "")}</small>`;

/** @param {import("../lib/route.js").Route} route */
export function Audit({ query }) {
  const members = useLoad(() => call("ListMembers", {}), []).data?.members ?? [];
  /** @type {[string, string][]} */
  const logs = members.map(({ name }) => [name, `Reads and refusals on ${name}`]);
  const filters = form({
    action: "Search",
    inline: true,
    fields: [
      select("Log", "member", [["", "Changes"], ...logs], query.member),
      field("User", "user", { defaultValue: query.user }),
      field("Path", "path", { defaultValue: query.path, placeholder: "/bucket/folder/" }),
      field("Operation", "operation", { defaultValue: query.operation, placeholder: "Such as Delete" }),
    ],
    submit: ({ member, user, path, operation }) =>
      location.assign(href("audit", "", { member, user: user.trim(), path: path.trim(), operation: operation.trim() })),
  });
  const list = whenLoaded(
    useLoad((signal) => search(query, signal), [query]),
    ({ entries, older }) => [
      entries.length
        ? table(entries, ({ number }) => number, [
            ["Time", ({ record }) => date(record?.unixMs ?? 0), "wide"],
            ["User", ({ user, record }) => userText(user || record?.nodeId || "")],
            ["Operation", operation, "grow"],
            ["Address", ({ record }) => address(record?.asked?.address), "wide"],
            ["Result", outcome],
          ])
        : emptyState(
            "search",
            "No matching records",
            older ? "The next page searches further back." : "Try fewer filters, or another log.",
          ),
      pager(
        query.cursor && href("audit", "", { ...query, cursor: "" }),
        older && href("audit", "", { ...query, cursor: older }),
      ),
    ],
  );
  return html`${pageHeader("Audit log", "Who did what, newest first")}${filters}<div class="card">${list}</div>`;
}
