// Usage and quotas, of buckets and of users.
import { save } from "../lib/api.js";
import { bytes, inUnits } from "../lib/format.js";
import { html } from "../lib/html.js";
import { field } from "../ui/forms.js";
import { formDialog } from "../ui/overlays.js";
import { meter } from "../ui/widgets.js";

const GIB = 2 ** 30;

/** @param {dfs.Usage | undefined} usage */
export function usageMeter(usage) {
  const [stored, limit] = [Number(usage?.stored?.bytes ?? 0), usage?.quota?.bytes];
  if (!limit) return bytes(stored);
  return html`<div class="usage">${bytes(stored)} of ${bytes(limit)}${meter("Quota used", stored, Number(limit))}</div>`;
}

/** @param {{bucket?: string, user?: string}} target @param {dfs.Bucket | dfs.PrincipalInfo} seen */
export function editQuota(target, seen) {
  const quota = seen.usage?.quota;
  const number = { type: "number", min: 0, placeholder: "No limit" };
  formDialog(`Quota of ${target.bucket ?? target.user}`, {
    action: "Save",
    fields: [
      field("Size in GiB", "size", { ...number, step: "any", defaultValue: quota?.bytes && inUnits(quota.bytes, GIB) }),
      field("Number of files", "files", { ...number, max: Number.MAX_SAFE_INTEGER, defaultValue: quota?.files }),
    ],
    submit({ size, files }) {
      const limits = {
        bytes: size ? String(Math.round(Number(size) * GIB)) : undefined,
        files: files ? String(Number(files)) : undefined,
      };
      return save("SetQuota", { ...target, limits, clear: true }, seen);
    },
  });
}
