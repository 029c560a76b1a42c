// Searches the audit log. The URL has the filters, and the cursor.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { PAGE_ROWS } from "../files/listing.js";
import { call } from "../lib/api.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field, form, select } from "../ui/forms.js";
import { icon } from "../ui/icons.js";
import { menuButton } from "../ui/menu.js";
import { picker } from "../ui/picker.js";
import { badge, button, emptyState, notice, pageHeader, pager, whenLoaded } from "../ui/widgets.js";
import { jobDialog } from "./audit/job.js";
import { readAudit } from "./audit/read.js";
import { flatRecord, operationName } from "./audit/record.js";
import { auditTable } from "./audit/table.js";
import { verifyAudit } from "./audit/verify.js";
import { allPrincipals, namesIn } from "./principals.js";

/** @typedef {Record<string, string>} Query */

/** Then the user decides whether to search on. */
const MAX_WINDOWS = 40;

/** @type {[string, string][]} */
const KINDS = [
  ["", "Changes"],
  ["all", "Everything"],
  ["refused", "Refusals"],
  ["events", "Security events"],
];

/** In the browser's time zone. @param {string | undefined} day @param {string} time */
function moment(day, time) {
  if (!day) return undefined;
  const unixMs = new Date(`${day}T${time}`).getTime();
  if (Number.isNaN(unixMs)) throw new Error(`“${day}” is no date`);
  // 0 would mean no limit.
  return String(Math.max(1, unixMs));
}

/** @param {Query} query @returns {Promise<import("./audit/read.js").Search>} */
async function searchOf({ show, from, to, user, operation, path }) {
  const filter = {
    fromUnixMs: moment(from, "00:00"),
    toUnixMs: moment(to, "23:59:59.999"),
    user,
    operation,
    path: path?.replace(/^(dfs:)?\/*/, "/").replace(/^\/[^/]+$/, "$&/"),
    refused: show === "refused",
    events: show === "events",
  };
  const members = show ? (await call("ListMembers", {})).members.map(({ name }) => name) : [];
  return { members: ["", ...members], filter };
}

/** @param {{query: Query}} props */
function Filters({ query }) {
  const users = namesIn(useLoad(allPrincipals, []).data ?? [], false);
  const operations = useLoad(() => call("ListAuditOperations", {}), []).data?.operations ?? [];
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  // Narrow screens show the fields on request.
  const [isOpen, setOpen] = useState(false);
  // After Back, the fields say what is shown.
  useLayoutEffect(() => box.current?.querySelector("form")?.reset(), [query]);
  /** @param {string} typed */
  const operationChoices = async (typed) =>
    operations
      .filter((name) => `${operationName(name)} ${name}`.toLowerCase().includes(typed.toLowerCase()))
      .map((name) => ({ value: operationName(name) }))
      .sort((one, other) => one.value.localeCompare(other.value));
  /** @param {string} typed */
  const operationOf = (typed) => {
    const spellings = (/** @type {string} */ name) => [name.toLowerCase(), operationName(name).toLowerCase()];
    const found = [...operations, query.operation ?? "", ""].find((name) =>
      spellings(name).includes(typed.toLowerCase()),
    );
    if (found === undefined) throw new Error("choose an operation from the list");
    return found;
  };
  const filters = form({
    action: "Search",
    inline: true,
    fields: [
      select("Show", "show", KINDS, query.show ?? ""),
      picker("User", "user", {
        choices: [...users, "(anonymous)"].map((value) => ({ value })),
        defaultValue: query.user,
        placeholder: "Anyone",
      }),
      picker("Operation", "operation", {
        choices: operationChoices,
        defaultValue: operationName(query.operation ?? ""),
        placeholder: "Any",
      }),
      field("Path", "path", { defaultValue: query.path ?? "", placeholder: "/bucket/folder/" }),
      field("From", "from", { type: "date", defaultValue: query.from ?? "" }),
      field("To", "to", { type: "date", defaultValue: query.to ?? "" }),
    ],
    submit({ show, from, to, user, operation, path }) {
      if (from && to && from > to) throw new Error("the first day is after the last one");
      const named = { user: user.trim().toLowerCase(), operation: operationOf(operation.trim()), path: path.trim() };
      location.assign(href("audit", "", { show, from, to, ...named }));
    },
  });
  const active = Object.entries(query).filter(([name]) => name !== "cursor").length;
  return html`
    <div ref=${box} class="admin-filters">
      <button type="button" class="button admin-narrow" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>
        ${icon("filter")}Filters${active > 0 && badge(String(active), "info")}${icon(isOpen ? "chevron-up" : "chevron-down")}
      </button>
      ${filters}
    </div>`;
}

/** @param {Query} query @param {Awaited<ReturnType<typeof readAudit>>} found */
function results(query, { entries, older, missing }) {
  const everything = href("audit", "", { ...query, show: "all", cursor: "" });
  const nothing = older
    ? emptyState("search", "No matching records so far", "The next page searches further back.")
    : emptyState(
        "search",
        "No matching records",
        query.show ? "Try fewer filters." : "Only changes were searched, not reads or refusals.",
        !query.show && html`<a class="button" href=${everything}>Search everything</a>`,
      );
  return [
    missing.map((member) => notice("warn", `${member} does not answer, so its reads and refusals are missing here.`)),
    entries.length ? auditTable(entries.map(flatRecord)) : nothing,
    pager(
      query.cursor && href("audit", "", { ...query, cursor: "" }),
      older ? href("audit", "", { ...query, cursor: JSON.stringify(older) }) : undefined,
    ),
  ];
}

/** @param {Query} query @param {"csv" | "jsonl"} format */
const exportAs = (query, format) =>
  jobDialog("Export the audit log", async (...job) =>
    (await import("./audit/export.js")).exportAudit(await searchOf(query), format, ...job),
  );

/** @param {import("../lib/route.js").Route} route */
export function Audit({ query }) {
  /** @param {AbortSignal} signal */
  const search = async (signal) => {
    const bounds = { limit: PAGE_ROWS, maxWindows: MAX_WINDOWS, cursor: JSON.parse(query.cursor ?? "{}") };
    return readAudit(await searchOf(query), bounds, signal);
  };
  const formats = () => [
    { label: "CSV, for a spreadsheet", act: () => exportAs(query, "csv") },
    { label: "JSON lines", act: () => exportAs(query, "jsonl") },
  ];
  const header = pageHeader(
    "Audit log",
    "Who did what, newest first",
    button("Verify", () => jobDialog("Verify the audit log", verifyAudit), { icon: "shield" }),
    menuButton("Export", formats, { icon: "download", labeled: true }),
  );
  const list = whenLoaded(useLoad(search, [query]), (found) => results(query, found));
  return html`${header}<${Filters} query=${query} /><div class="card admin-table">${list}</div>`;
}
