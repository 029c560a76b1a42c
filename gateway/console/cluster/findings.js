// The leader's findings, which are those of `dfsctl cluster check`.
import { plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { badge, notice } from "../ui/widgets.js";

/** Commands stand between backticks. @param {string} text */
const withCommands = (text) =>
  shown(text)
    .split("`")
    .map((part, index) => (index % 2 ? html`<code>${part}</code>` : part));

/** @param {dfs.HealthFinding} finding */
const item = ({ warning, message, remedy }) => html`
  <li>
    ${warning ? badge("Warning", "warn") : badge("Problem", "bad")} ${withCommands(message)}
    <div>${withCommands(remedy)}</div>
  </li>`;

/** @param {dfs.HealthReport | undefined} health */
export function healthNotice(health) {
  if (!health) return notice("warn", "The leader runs an older release. dfsctl cluster check shows its findings.");
  const { findings } = health;
  if (!findings.length) return notice("ok", html`<strong>Healthy.</strong> Nothing needs an operator.`);
  const list = html`<ul class="findings" aria-label="Findings">${findings.map(item)}</ul>`;
  const problems = findings.filter(({ warning }) => !warning).length;
  if (problems) return notice("bad", html`<strong>Needs attention.</strong> ${plural(problems, "problem")}${list}`);
  return notice("warn", html`<strong>No problems.</strong> ${plural(findings.length, "warning")}${list}`);
}
