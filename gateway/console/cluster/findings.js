// The leader's findings, which are those of `dfsctl cluster check`, and what stands in their place when it does not answer.
import { capitalized, date, errorText, plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { badge, notice } from "../ui/widgets.js";

/** Commands stand between backticks. @param {string} text */
export const withCommands = (text) =>
  shown(text)
    .split("`")
    .map((part, index) => (index % 2 ? html`<code class="cluster-command">${part}</code>` : part));

/** A message may begin with a server's name, so it keeps its case. @param {dfs.HealthFinding} finding */
const item = ({ warning, message, remedy }) => html`
  <li>
    ${warning ? badge("Warning", "warn") : badge("Problem", "bad")}
    <div><strong>${withCommands(message)}</strong><p class="muted">${withCommands(capitalized(remedy))}</p></div>
  </li>`;

/** @param {dfs.HealthFinding[]} findings */
export const findingList = (findings) => html`<ul class="findings">${findings.map(item)}</ul>`;

/** @param {dfs.HealthReport | undefined} health */
export function healthCard(health) {
  if (!health)
    return notice("warn", withCommands("The leader runs an older release. `dfsctl cluster check` shows its findings."));
  const { findings } = health;
  if (!findings.length) return notice("ok", html`<strong>Healthy.</strong> Nothing needs an operator.`);
  const problems = findings.filter(({ warning }) => !warning).length;
  const headline = problems
    ? notice("bad", html`<strong>Needs attention.</strong> ${plural(problems, "problem")}`)
    : notice("warn", html`<strong>No problems.</strong> ${plural(findings.length, "warning")}`);
  return html`<section class="card" aria-label="Findings">${headline}${findingList(findings)}</section>`;
}

const TROUBLES = {
  outage: [
    "Outage: no metadata server leads",
    "No file can be read or changed. Start more than half of the metadata servers, or mend the network to them.",
  ],
  offline: [
    "The gateway cannot be reached",
    "The state of the cluster is unknown. Check your connection, and that the gateway runs.",
  ],
  late: ["Waiting for the cluster", "Its state is unknown until it answers."],
  failed: ["The state of the cluster is unknown", ""],
};

/** @param {import("./status.js").Reading} reading */
export function troubleNotice({ trouble, error, answeredUnixMs }) {
  if (!trouble) return null;
  const [title, advice] = TROUBLES[trouble];
  const since = answeredUnixMs ? `Last answer: ${date(answeredUnixMs)}. ` : "";
  return notice(
    trouble === "late" ? "warn" : "bad",
    html`<h2>${title}</h2><p>${advice || errorText(error)}</p><p>${since}This page keeps trying.</p>`,
  );
}
