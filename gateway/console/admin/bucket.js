// The settings of a bucket.
import { h } from "preact";
import { breadcrumbs, bucketTabs } from "../files/listing.js";
import { People } from "../files/share.js";
import { call, isAdmin } from "../lib/api.js";
import { bytes, count, DAY_MS, duration, plural, policyName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field, select } from "../ui/forms.js";
import { confirmByName, formDialog } from "../ui/overlays.js";
import { button, card, facts, notice, pageHeader, whenLoaded } from "../ui/widgets.js";
import { editQuota, usageMeter } from "./quota.js";

const POLL_MS = 5000;
const VERSIONING = {
  VERSIONING_UNSPECIFIED: "Off",
  VERSIONING_OFF: "Off",
  VERSIONING_ON: "On",
  VERSIONING_SUSPENDED: "Suspended",
};

/** @param {dfs.Bucket} bucket */
function editHistory({ name, keepMs, versioning }) {
  const other = versioning === "VERSIONING_ON" ? "VERSIONING_SUSPENDED" : "VERSIONING_ON";
  const days = { type: "number", min: 0, step: "any", required: true, defaultValue: Number(keepMs) / DAY_MS };
  formDialog(`History of ${name}`, {
    action: "Save",
    fields: [
      field(
        "Trash retention in days",
        "days",
        days,
        "Deleted files and replaced versions are dropped after this time.",
      ),
      select("Versioning", "switched", [
        ["", VERSIONING[versioning]],
        ["yes", VERSIONING[other]],
      ]),
      html`<small>Versioning keeps every version. Once on, it can only be suspended.</small>`,
    ],
    submit: ({ days, switched }) =>
      call("SetBucket", {
        name,
        keepMs: String(Math.round(Number(days) * DAY_MS)),
        versioning: switched ? other : undefined,
      }),
  });
}

/** Shows the cluster's estimate before anything changes. @param {dfs.Bucket} bucket */
function editRedundancy({ name, policy: now }) {
  const defaultValue = now?.dataShards ? `${now.dataShards}+${now.parityShards}` : now?.target;
  formDialog(`Redundancy of ${name}`, {
    action: "Review",
    fields: field("Copies or erasure code", "typed", { required: true, defaultValue }, "Such as 3, or 4+2."),
    async submit({ typed }) {
      const [, first, parity] = typed.replace(/\s/g, "").match(/^([1-9]\d?)(?:\+(\d))?$/) ?? [];
      if (!first) throw new Error("type a number of copies such as 3, or an erasure code such as 4+2");
      const policy = parity ? { dataShards: Number(first), parityShards: Number(parity) } : { target: Number(first) };
      const { estimate } = await call("SetBucket", { name, dryRun: policy });
      const fields = estimate && [
        facts({
          Redundancy: policyName(estimate.policy),
          "On disk now": bytes(estimate.bytesNow),
          "On disk afterwards": bytes(estimate.bytesAfter),
          "Survives the loss of": plural(estimate.nodesMayFail, "node"),
        }),
        estimate.warnings.map((warning) => notice("warn", warning)),
      ];
      formDialog(`Convert ${name}`, { action: "Convert", fields, submit: () => call("SetBucket", { name, policy }) });
    },
  });
}

/** @param {string} name */
const deleteBucket = (name) =>
  confirmByName({
    action: "Delete",
    name,
    effect: "Only an empty bucket can be deleted. This cannot be undone.",
    command: `dfsctl bucket rm ${name}`,
    run: () => call("DeleteBucket", { name }).then(() => location.assign(href("buckets"))),
  });

/** @param {dfs.Bucket} bucket */
function settings(bucket) {
  const { name, usage, conversion } = bucket;
  const redundancy = facts({
    "Stored as": policyName(bucket.policy),
    Conversion: conversion ? `${count(conversion.filesDone)} of ${plural(conversion.files, "file")}` : "None running",
  });
  const history = facts({
    "Trash retention": bucket.keepMs === "0" ? "None" : duration(bucket.keepMs),
    Versioning: VERSIONING[bucket.versioning] + (bucket.objectLock ? ", with Object Lock" : ""),
  });
  const used = facts({
    Size: usageMeter(usage),
    Files: count(usage?.stored?.files ?? 0) + (usage?.quota?.files ? ` of ${count(usage.quota.files)}` : ""),
    "Trash and older versions": bytes(usage?.kept?.bytes ?? 0),
    "Unfinished uploads": bytes(usage?.uploads?.bytes ?? 0),
  });
  return html`
    <div class="columns">
      ${card("Redundancy", redundancy, usage && button("Change", () => editRedundancy(bucket)))}
      ${card("History", history, usage && button("Change", () => editHistory(bucket)))}
      ${usage && card("Usage", used, isAdmin() && button("Set quota", () => editQuota({ bucket: name }, usage.quota)))}
      ${card("People", html`<div class="padded stack">${h(People, { path: `/${name}/` })}</div>`)}
    </div>`;
}

/** @param {import("../lib/route.js").Route} route */
export function BucketSettings({ path }) {
  const name = bucketOf(path);
  const loaded = useLoad(() => call("GetBucket", { name }), [], POLL_MS);
  const remove = loaded.data?.usage && button("Delete bucket", () => deleteBucket(name), { icon: "trash" });
  return [
    breadcrumbs(path),
    pageHeader(name, null, remove),
    bucketTabs("Settings", path),
    whenLoaded(loaded, settings),
  ];
}
