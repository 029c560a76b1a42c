// The rules by which a bucket deletes files, older versions and unfinished uploads.
import { call, save } from "../../lib/api.js";
import { exactDuration } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { useLoad } from "../../lib/state.js";
import { field, MAX_NUMBER } from "../../ui/forms.js";
import { badge, notice, userText } from "../../ui/widgets.js";
import { checkbox } from "../fields.js";
import { prefixPicker } from "./prefix.js";
import { rulesCard } from "./rules.js";
import { ruleEffects, ruleScope } from "./wording.js";

/** @type {dfs.LifecycleRule} */
const BLANK = {
  id: "",
  disabled: false,
  prefix: "",
  expireDays: 0,
  expireUnixMs: "0",
  expireClusterMs: "0",
  expireDeleteMarkers: false,
  pastDays: 0,
  pastKept: 0,
  abortDays: 0,
  oldForm: false,
  tags: [],
};

/** @param {dfs.LifecycleRule} rule */
const sentence = (rule) => `${ruleScope(rule)}: ${ruleEffects(rule)}.`;

/** @param {string} bucket @param {dfs.LifecycleRule} rule */
function fields(bucket, rule) {
  /** @param {string} label @param {"expireDays" | "pastDays" | "pastKept" | "abortDays"} name */
  const number = (label, name, unit = "days") => html`
    <label class="admin-number">
      <span>${label}</span>
      <input name=${name} type="number" min="1" max=${MAX_NUMBER} placeholder="–" defaultValue=${rule[name] || ""} />
      <span class="muted">${unit}</span>
    </label>`;
  const { largerThan, smallerThan, tags, expireUnixMs, expireDeleteMarkers } = rule;
  const hasMore = !!(largerThan || smallerThan || tags.length || Number(expireUnixMs) || expireDeleteMarkers);
  return html`
    ${hasMore && notice("info", `What this form has no field for stays as it is. ${sentence(rule)}`)}
    ${field("Name", "id", { required: true, defaultValue: rule.id })}
    ${prefixPicker(bucket, rule.prefix)}
    <div class="admin-lines">
      ${number("Delete files after", "expireDays")}${number("Delete older versions after", "pastDays")}
      ${number("But keep the newest", "pastKept", "versions")}
      ${number("Discard unfinished uploads after", "abortDays")}
    </div>
    ${checkbox("Paused", "disabled", { defaultChecked: rule.disabled })}`;
}

/** @param {dfs.Bucket} bucket */
function afterDeletion({ versioning, keepMs }) {
  if (versioning === "VERSIONING_ON") return "A deleted file stays as an older version, until a rule deletes that too.";
  return keepMs === "0"
    ? "This bucket has no trash: deleted files are gone for good."
    : `Deleted files stay in the trash for ${exactDuration(keepMs)}, and are then gone for good.`;
}

/** @param {{bucket: dfs.Bucket}} props */
export function Lifecycle({ bucket }) {
  const read = () => call("GetLifecycle", { bucket: bucket.name });
  /** @type {import("./rules.js").RuleKind<dfs.LifecycleRule>} */
  const kind = {
    title: "Lifecycle",
    noun: "rule",
    icon: "clock",
    about: "A rule deletes files, older versions or unfinished uploads after a number of days.",
    read,
    write: (rules, seen) => save("SetLifecycle", { bucket: bucket.name, rules }, seen),
    name: ({ id }) => id,
    describe: (rule) => html`
      <strong>${userText(rule.id)}</strong> ${rule.disabled && badge("Paused")}<p class="muted">${sentence(rule)}</p>`,
    blank: BLANK,
    fields: (rule) => fields(bucket.name, rule),
    build(values, old) {
      const rule = { ...old, id: values.id, prefix: values.prefix, disabled: !!values.disabled };
      for (const name of /** @type {const} */ (["expireDays", "pastDays", "pastKept", "abortDays"]))
        rule[name] = Number(values[name]);
      if (!ruleEffects(rule)) throw new Error("fill in after how many days something is deleted");
      return rule;
    },
    warnings: (rule) =>
      rule.disabled
        ? []
        : [
            html`<strong>${sentence(rule)}</strong>`,
            "This holds for what is stored already too: what is old enough is deleted soon after you save.",
            !!(rule.expireDays || Number(rule.expireUnixMs)) && afterDeletion(bucket),
          ],
  };
  return rulesCard(kind, useLoad(read, []));
}
