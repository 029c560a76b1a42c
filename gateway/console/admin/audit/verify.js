// Has each metadata server check the hash chains of its own log and of its copy of the changes.
import { call } from "../../lib/api.js";
import { count, date, errorText, plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { badge, notice, userText } from "../../ui/widgets.js";

const MAX_FAULTS_NAMED = 10;

/** @type {Record<dfs.AuditFault["kind"], string>} */
const FAULTS = {
  KIND_UNSPECIFIED: "Faulty",
  KIND_MISSING: "Missing",
  KIND_CHANGED: "Changed",
  KIND_OUT_OF_ORDER: "Out of order",
};

/** @typedef {{member: string, changes: boolean, records: number, faults: dfs.AuditFault[], faultCount: number, failure: string}} Verdict */

/** @param {Verdict} log @param {AbortSignal} signal @param {(progress: string) => void} tell */
async function verifyLog(log, signal, tell) {
  /** @type {dfs.AuditEnd | undefined} */
  let after;
  do {
    signal.throwIfAborted();
    tell(`${log.member}: ${plural(log.records, "record")} checked.`);
    const page = await call("VerifyAudit", { member: log.member, changes: log.changes, after });
    log.records += Number(page.records);
    log.faultCount += page.faults.length;
    log.faults = [...log.faults, ...page.faults].slice(0, MAX_FAULTS_NAMED);
    after = page.after;
  } while (after);
}

/** @param {dfs.AuditFault} fault */
function faultText({ kind, first, last, unixMs }) {
  const records = first === last ? `record ${count(first)}` : `records ${count(first)} to ${count(last)}`;
  return `${FAULTS[kind]}: ${records}${Number(unixMs) ? `, near ${date(unixMs)}` : ""}`;
}

/** @param {Verdict} log */
const logView = ({ member, changes, records, faults, faultCount, failure }) => html`
  <li>
    <div>
      <strong>${changes ? "Changes" : "Reads and refusals"} on ${userText(member)}</strong>
      <small>${failure || plural(records, "record")}</small>
      ${faults.map((fault) => html`<small>${faultText(fault)}</small>`)}
      ${faultCount > faults.length && html`<small>And more: dfsctl audit verify lists them.</small>`}
    </div>
    ${faultCount ? badge("Damaged", "bad") : failure ? badge("Not verified", "warn") : badge("Intact", "ok")}
  </li>`;

/** @param {Verdict[]} logs */
function summary(logs) {
  if (logs.some(({ faultCount }) => faultCount))
    return notice("bad", "Records were changed, deleted or moved. Check the server's disk, and who can log in to it.");
  if (logs.some(({ failure }) => failure))
    return notice("warn", "Not all logs could be verified. Try again when all metadata servers answer.");
  return notice("ok", "The audit log is intact: no record was changed, deleted or moved.");
}

/** @type {import("./job.js").Work} */
export async function verifyAudit(signal, tell) {
  const { members } = await call("ListMembers", {});
  /** @type {Verdict[]} */
  const logs = members.flatMap(({ name: member }) =>
    [true, false].map((changes) => ({ member, changes, records: 0, faults: [], faultCount: 0, failure: "" })),
  );
  for (const log of logs)
    await verifyLog(log, signal, tell).catch((error) => {
      log.failure = errorText(error);
    });
  return [summary(logs), html`<ul class="admin-rules">${logs.map(logView)}</ul>`];
}
