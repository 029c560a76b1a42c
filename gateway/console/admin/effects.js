// What a change of access ends besides what it names: share links, and Denies. The server finds both by a dry run.
import { call } from "../lib/api.js";
import { count, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { formDialog } from "../ui/overlays.js";
import { notice, userText } from "../ui/widgets.js";

const MAX_NAMED = 5;

/** @param {string[]} names */
function some(names, unnamed = 0) {
  const more = Math.max(names.length - MAX_NAMED, 0) + unnamed;
  return userText(names.slice(0, MAX_NAMED).join(", ") + (more ? ` and ${count(more)} more` : ""));
}

/** @param {dfs.EndedDeny} deny */
const endedDeny = ({ policyName, users, moreUsers, actions, resources }) =>
  html`<span>A Deny of the policy <strong>${userText(policyName)}</strong> ends for ${some(users, moreUsers)}, who can gain access by that: ${some(actions)} on ${some(resources)}.</span>`;

/** @param {dfs.EndedShares} ended */
function endedLinks({ links, more }) {
  const named = links.map(({ path, user }) => `${path.slice(1)} (by ${user})`);
  return html`<span><strong>${plural(links.length + more, "link")} will end for good:</strong> ${some(named, more)}.</span>`;
}

/** Warnings for a form. It fails if the change would. @param {dfs.Methods["PreviewChange"][0]} change */
export async function effectsOf(change) {
  const { endedDenies, endedShares } = await call("PreviewChange", change);
  return [...endedDenies.map(endedDeny), ...(endedShares?.links.length ? [endedLinks(endedShares)] : [])];
}

/**
 * For a change without a form of its own: asks first if it has such effects, and otherwise runs it at once.
 * @param {string} action @param {dfs.Methods["PreviewChange"][0]} change @param {() => Promise<unknown>} run
 */
export async function confirmEffects(action, change, run) {
  const effects = await effectsOf(change);
  if (!effects.length) return run();
  formDialog(action, { action, danger: true, fields: effects.map((effect) => notice("warn", effect)), submit: run });
}
