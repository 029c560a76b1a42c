// The dialog for the members of a group, and for the users and groups that have a policy.
import { save } from "../lib/api.js";
import { effectsOf } from "./effects.js";
import { namesField, namesOf } from "./fields.js";
import { reviewDialog } from "./review.js";

/**
 * @param {string} title
 * @param {{group: string} | {policyName: string}} of
 * @param {dfs.PrincipalInfo[]} all
 * @param {import("./fields.js").NamesOptions & {label: string, chosen: string[], notes?: import("../lib/html.js").Children}} field
 */
export function editAssignees(title, of, all, { label, notes, ...field }) {
  // The list comes in pages, each of another moment.
  const oldest = all.reduce((one, other) => (BigInt(other.position) < BigInt(one.position) ? other : one));
  /** @param {Record<string, string>} values */
  const change = (values) => {
    const wanted = namesOf(values, "names");
    const addNames = wanted.filter((name) => !field.chosen.includes(name));
    return { ...of, addNames, removeNames: field.chosen.filter((name) => !wanted.includes(name)) };
  };
  reviewDialog(title, {
    action: "Save",
    fields: [notes, namesField(label, "names", field)],
    review: (values) => effectsOf({ setAssignees: change(values) }),
    submit: (values) => save("SetAssignees", change(values), oldest),
  });
}
