// Redundancy, history and usage of a bucket.
import { call, isAdmin, save } from "../../lib/api.js";
import {
  bytes,
  count,
  DAY_MS,
  exactDuration,
  inUnits,
  plural,
  policyName,
  sentenceCase,
  shown,
} from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { field, select } from "../../ui/forms.js";
import { formDialog } from "../../ui/overlays.js";
import { picker } from "../../ui/picker.js";
import { badge, button, card, facts, meter, notice } from "../../ui/widgets.js";
import { settings } from "../parts.js";
import { editQuota } from "../quota.js";
import { reviewDialog } from "../review.js";
import { askToDelete } from "./remove.js";

const VERSIONING = {
  VERSIONING_UNSPECIFIED: "Off",
  VERSIONING_OFF: "Off",
  VERSIONING_ON: "On",
  VERSIONING_SUSPENDED: "Suspended",
};

/** @param {dfs.Bucket} bucket */
function editHistory(bucket) {
  const { name, keepMs, versioning, objectLock } = bucket;
  const other = versioning === "VERSIONING_ON" ? "VERSIONING_SUSPENDED" : "VERSIONING_ON";
  const days = { type: "number", min: 0, step: "any", required: true, defaultValue: inUnits(keepMs, DAY_MS) };
  /** @param {string} days */
  const inMs = (days) => Math.round(Number(days) * DAY_MS);
  reviewDialog(`Trash and versions of ${name}`, {
    action: "Save",
    fields: [
      field("Trash retention in days", "days", days, "Deleted files and replaced versions are kept for this long."),
      !objectLock && [
        select("Versioning", "switched", [
          ["", VERSIONING[versioning]],
          ["yes", VERSIONING[other]],
        ]),
        html`<small>Versioning keeps every version until it is deleted for good.</small>`,
      ],
    ],
    review: ({ days, switched }) => [
      inMs(days) < Number(keepMs) &&
        `Without versioning, what is deleted or replaced from now on is gone for good ${inMs(days) ? `after ${exactDuration(inMs(days))}` : "at once"}.`,
      switched &&
        VERSIONING[versioning] === "Off" &&
        "While the bucket has files, versioning can be suspended, but not turned off again. All versions count for the quota.",
      switched &&
        other === "VERSIONING_SUSPENDED" &&
        "The versions that exist stay. New ones are kept only for the trash retention after they are replaced or deleted.",
    ],
    submit({ days, switched }) {
      const changedMs = inMs(days) === Number(keepMs) ? undefined : String(inMs(days));
      return save("SetBucket", { name, keepMs: changedMs, versioning: switched ? other : undefined }, bucket);
    },
  });
}

/** @param {string} typed @returns {Partial<dfs.Policy>} */
function policyOf(typed) {
  const [, first, parity] = typed.replace(/\s/g, "").match(/^([1-9]\d?)(?:\+([1-9])|copy|copies)?$/i) ?? [];
  if (!first) throw new Error("choose a number of copies such as 3, or an erasure code such as 4+2");
  return parity ? { dataShards: Number(first), parityShards: Number(parity) } : { target: Number(first) };
}

/** @param {Partial<dfs.Policy> | undefined} policy */
const failuresSurvived = (policy) => policy?.parityShards || (policy?.target ?? 1) - 1;

/** @param {Partial<dfs.Policy> | undefined} policy */
function tradeOff(policy) {
  const [data, spare] = [policy?.dataShards || 1, failuresSurvived(policy)];
  return `${Number((1 + spare / data).toFixed(2))}× the space, made to survive ${plural(spare, "lost disk")} of ${data + spare}`;
}

const CHOICES = ["2 copies", "3 copies", "4 copies", "2+1", "2+2", "4+2", "6+3", "8+3", "16+4"].map((value) => ({
  value,
  detail: tradeOff(policyOf(value)),
}));

/** Shows the cluster's estimate before anything changes. @param {dfs.Bucket} bucket */
function editRedundancy(bucket) {
  const { name, policy: now } = bucket;
  formDialog(`Redundancy of ${name}`, {
    action: "Review",
    fields: picker("Copies or erasure code", "typed", {
      choices: CHOICES,
      required: true,
      defaultValue: policyName(now).replace("Erasure ", ""),
      hint: "An erasure code takes less space than copies, and needs more disks. You can type another one.",
    }),
    async submit({ typed }) {
      const policy = policyOf(typed);
      const { estimate } = await call("SetBucket", { name, dryRun: policy });
      const isWeaker = failuresSurvived(policy) < failuresSurvived(now);
      const fields = [
        estimate &&
          facts({
            Redundancy: policyName(estimate.policy),
            "On disk now": bytes(estimate.bytesNow),
            "On disk afterwards": bytes(estimate.bytesAfter),
            "Survives the loss of": plural(estimate.nodesMayFail, "disk"),
          }),
        isWeaker && notice("warn", `This survives fewer failures than ${policyName(now)}, also for the stored files.`),
        estimate?.warnings.map((warning) => notice("warn", sentenceCase(shown(warning)))),
      ];
      const submit = () => save("SetBucket", { name, policy }, bucket);
      formDialog(`Convert ${name}`, { action: "Convert", danger: isWeaker, fields, submit });
    },
  });
}

/** @param {dfs.Bucket} bucket */
function editCompression(bucket) {
  const { name, compression } = bucket;
  const isOn = compression === "COMPRESSION_ZSTD";
  const fields = isOn
    ? html`<p>New files are stored as they come. Those that are compressed stay so.</p>`
    : [
        html`<p>New files are compressed with zstd before they are encrypted. Stored files stay as they are.</p>`,
        notice(
          "warn",
          "Their sizes on disk then tell of their content, so do not use this for files that mix secrets with text that others choose. Programs of release 0.10 and older cannot read them.",
        ),
      ];
  const submit = () => save("SetBucket", { name, compression: isOn ? "COMPRESSION_NONE" : "COMPRESSION_ZSTD" }, bucket);
  formDialog(`Compression of ${name}`, { action: isOn ? "Turn off" : "Turn on", fields, submit });
}

/** @param {string} name @param {(value: string) => string} format @param {string} [value] @param {string} [limit] */
const figure = (name, format, value = "0", limit = undefined) => html`
  <div>
    <dt>${name}</dt>
    <dd>
      <strong>${format(value)}</strong>
      ${limit && [html`<small>of ${format(limit)}</small>`, meter(`${name}: quota used`, Number(value), Number(limit))]}
    </dd>
  </div>`;

/** @param {dfs.Usage} usage */
const figures = ({ stored, savedBytes, quota, kept, uploads }) => html`
  <dl class="admin-figures">
    ${figure("Size", bytes, stored?.bytes, quota?.bytes)}${figure("Files", count, stored?.files, quota?.files)}
    ${figure("Trash and versions", bytes, kept?.bytes)}${figure("Unfinished uploads", bytes, uploads?.bytes)}
    ${Number(savedBytes) > 0 && figure("Size after compression", bytes, String(Number(stored?.bytes) - Number(savedBytes)))}
  </dl>`;

/** @param {{bucket: dfs.Bucket}} props */
export function General({ bucket }) {
  const { name, usage, conversion } = bucket;
  const redundancy = [
    bucket.codingObstacles.map(({ message }) => notice("warn", sentenceCase(shown(message)))),
    settings(
      ["Stored as", tradeOff(bucket.policy), policyName(bucket.policy)],
      conversion && [
        "Conversion",
        "Files can be used meanwhile",
        badge(
          Number(conversion.files)
            ? `${count(conversion.filesDone)} of ${plural(conversion.files, "file")}`
            : "Running",
          "info",
        ),
      ],
    ),
  ];
  const history = settings(
    [
      "Trash retention",
      "How long deleted and replaced files are kept",
      bucket.keepMs === "0" ? "None" : exactDuration(bucket.keepMs),
    ],
    [
      "Versioning",
      "Keeps every version until it is deleted for good",
      VERSIONING[bucket.versioning] + (bucket.objectLock ? ", with Object Lock" : ""),
    ],
  );
  const compression = settings([
    "New files",
    "Logs, tables and other text take less space",
    bucket.compression === "COMPRESSION_ZSTD" ? "Compressed with zstd" : "Not compressed",
  ]);
  const removal = settings([
    "Delete this bucket",
    "Only possible once it has no files",
    button("Delete bucket", () => askToDelete(name), { kind: "admin-destructive" }),
  ]);
  return [
    usage && card("Usage", figures(usage), isAdmin() && button("Set quota", () => editQuota({ bucket: name }, bucket))),
    card("Trash and versions", history, usage && button("Change", () => editHistory(bucket))),
    card("Redundancy", redundancy, usage && button("Change", () => editRedundancy(bucket))),
    card("Compression", compression, usage && button("Change", () => editCompression(bucket))),
    usage && html`<div class="card">${removal}</div>`,
  ];
}
