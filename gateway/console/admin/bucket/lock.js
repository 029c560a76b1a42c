// Object Lock, and the retention that new versions get.
import { save } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { field, select } from "../../ui/forms.js";
import { badge, button, card, emptyState } from "../../ui/widgets.js";
import { settings } from "../parts.js";
import { reviewDialog } from "../review.js";
import { lockOf } from "./retention.js";

/** @type {Record<dfs.LockMode, string>} */
const MODES = {
  LOCK_MODE_UNSPECIFIED: "Not locked by default",
  LOCK_MODE_GOVERNANCE: "Governance: managers can lift the lock",
  LOCK_MODE_COMPLIANCE: "Compliance: nobody can lift the lock",
};

/** @param {Partial<dfs.ObjectLock>} lock */
const period = ({ days = 0, years }) => (years ? plural(years, "year") : plural(days, "day"));

/** @param {dfs.Bucket} bucket */
function editLock(bucket) {
  const { name, objectLock: old } = bucket;
  const length = { type: "number", min: 1, defaultValue: old?.years || old?.days || "" };
  /** @type {[string, string][]} */
  const units = [
    ["days", "Days"],
    ["years", "Years"],
  ];
  reviewDialog(`Object Lock of ${name}`, {
    action: old ? "Save" : "Turn on",
    fields: [
      select("New versions", "mode", Object.entries(MODES), old?.mode),
      html`<div class="inline">${field("Locked for", "length", length)}${select("Unit", "unit", units, old?.years ? "years" : "days")}</div>`,
      html`<small>Versions that exist keep the locks that they have.</small>`,
    ],
    review(values) {
      const lock = lockOf(values, old);
      return [
        !old && "Object Lock can never be turned off again. Versioning is turned on with it, also for good.",
        lock.mode === "LOCK_MODE_COMPLIANCE" &&
          `For ${period(lock)} nobody can delete a new version, not even an administrator. Until then it takes its space, and the bucket cannot be deleted.`,
        !!(old?.days || old?.years) && !lock.mode && "New versions are no longer protected from being deleted.",
      ];
    },
    submit: (values) =>
      save(
        "SetBucket",
        { name, objectLock: lockOf(values, old), versioning: old ? undefined : "VERSIONING_ON" },
        bucket,
      ),
  });
}

/** @param {{bucket: dfs.Bucket}} props */
export function Lock({ bucket }) {
  const lock = bucket.objectLock;
  const state = lock
    ? settings(
        ["Object Lock", "It cannot be turned off", badge("On", "ok", "lock")],
        ["Lock of new versions", MODES[lock.mode], lock.days || lock.years ? period(lock) : "None"],
      )
    : emptyState(
        "lock",
        "Object Lock is off",
        "It keeps versions from being deleted for a set time, for example to protect backups from ransomware.",
      );
  return card(
    "Object Lock",
    state,
    button(lock ? "Change" : "Set up", () => editLock(bucket)),
  );
}
