// Saves the result of a search as a file, oldest first.
import { csvText } from "../../lib/csv.js";
import { count, plural } from "../../lib/format.js";
import { saveAs } from "../../lib/save.js";
import { notice } from "../../ui/widgets.js";
import { readAudit } from "./read.js";
import { flatRecord, whatHappened } from "./record.js";

/** @import { FlatRecord } from "./record.js" */
/** @typedef {"csv" | "jsonl"} Format */

/** The file is made in the page's memory. */
const MAX_EXPORTED = 100_000;

/** @type {Exclude<keyof FlatRecord, "by_link">[]} */
const COLUMNS = [
  "at",
  "user",
  "operation",
  "path",
  "details",
  "result",
  "count",
  "event",
  "address",
  "server",
  "credential_id",
  "request_id",
  "log",
  "number",
];

/** @param {FlatRecord[]} records @param {string[]} gaps */
const asCsv = (records, gaps) =>
  csvText([
    [...COLUMNS, "description", "by_link"],
    ...records.map((record) => [
      ...COLUMNS.map((column) => record[column]),
      whatHappened(record),
      record.by_link ? "yes" : "",
    ]),
    ...gaps.map((gap) => [`Incomplete: ${gap}`, ...COLUMNS.map(() => ""), ""]),
  ]);

/** A file that lacks records says so in its name. @param {Awaited<ReturnType<typeof readAudit>>} found @param {Format} format */
export function exportFile({ entries, older, missing }, format) {
  const records = entries.toReversed().map(flatRecord);
  const gaps = missing.map((member) => `${member} did not answer, so its reads and refusals are missing.`);
  if (older)
    gaps.push(
      `only the newest ${count(records.length)} records are here. Export fewer days, or use dfsctl audit search.`,
    );
  return {
    name: `audit-${new Date().toISOString().slice(0, 10)}${gaps.length ? "-incomplete" : ""}.${format}`,
    text: format === "csv" ? asCsv(records, gaps) : records.map((record) => `${JSON.stringify(record)}\n`).join(""),
    gaps,
  };
}

/** @param {import("./read.js").Search} search @param {Format} format @param {AbortSignal} signal @param {(progress: string) => void} tell */
export async function exportAudit(search, format, signal, tell) {
  /** @param {number} found */
  const onProgress = (found) => tell(`${plural(found, "record")} so far.`);
  const found = await readAudit(search, { limit: MAX_EXPORTED, onProgress }, signal);
  signal.throwIfAborted();
  const { name, text, gaps } = exportFile(found, format);
  saveAs(name, text);
  return [
    notice(gaps.length ? "info" : "ok", `${name} has ${plural(found.entries.length, "record")}.`),
    gaps.map((gap) => notice("warn", `Incomplete: ${gap}`)),
  ];
}
