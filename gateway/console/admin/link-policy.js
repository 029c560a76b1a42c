// Who may create links, and what a link must have. A bucket and the cluster each have such a policy, and both hold.
import { save } from "../lib/api.js";
import { DAY_MS, exactDuration, inUnits } from "../lib/format.js";
import { html } from "../lib/html.js";
import { field, select } from "../ui/forms.js";
import { formDialog } from "../ui/overlays.js";
import { button, card } from "../ui/widgets.js";
import { checkbox } from "./fields.js";
import { settings } from "./parts.js";

/** @typedef {dfs.Bucket | dfs.ClusterStatusResponse} Seen */

/** @type {Record<dfs.LinkMakers, string>} */
const MAKERS = {
  LINK_MAKERS_UNSPECIFIED: "All who have access",
  LINK_MAKERS_WRITERS: "Those who can upload",
  LINK_MAKERS_MANAGERS: "Those who can manage",
  LINK_MAKERS_OWNER: "Only the owner",
  LINK_MAKERS_NOBODY: "Nobody",
};
/** @type {dfs.LinkPolicy} */
const NO_POLICY = { makers: "LINK_MAKERS_UNSPECIFIED", maxLifetimeMs: "0", needsPassword: false };

/** @param {string} bucket @param {Seen} seen */
function edit(bucket, seen) {
  const { makers, maxLifetimeMs, needsPassword } = seen.linkPolicy ?? NO_POLICY;
  const days = {
    type: "number",
    min: 0.01,
    step: "any",
    placeholder: "No limit",
    defaultValue: inUnits(maxLifetimeMs, DAY_MS) || "",
  };
  formDialog(`Rules for links in ${bucket || "all buckets"}`, {
    action: "Save",
    fields: [
      select("Who may create links", "makers", Object.entries(MAKERS), makers),
      field("Longest lifetime in days", "days", days),
      checkbox("Each link needs a password", "needsPassword", { defaultChecked: needsPassword }),
      html`<small>Links that exist stay as they are. End them under Shared.</small>`,
    ],
    submit(values) {
      const linkPolicy = {
        makers: /** @type {dfs.LinkMakers} */ (values.makers),
        maxLifetimeMs: String(Math.round(Number(values.days) * DAY_MS)),
        needsPassword: Boolean(values.needsPassword),
      };
      return save("SetLinkPolicy", { bucket, linkPolicy }, seen);
    },
  });
}

/** @param {string} bucket Empty: the cluster. @param {Seen} seen */
export function linkPolicyCard(bucket, seen) {
  const policy = seen.linkPolicy ?? NO_POLICY;
  const other = bucket ? "The cluster's rules can be stricter" : "A bucket's rules can be stricter";
  const rows = settings(
    ["Who may create links", other, MAKERS[policy.makers]],
    [
      "Longest lifetime",
      "Of a new link",
      Number(policy.maxLifetimeMs) ? exactDuration(policy.maxLifetimeMs) : "No limit",
    ],
    ["Password", "Of a new link", policy.needsPassword ? "Required" : "Optional"],
  );
  return card(
    "Rules for links",
    rows,
    button("Change rules", () => edit(bucket, seen)),
  );
}
