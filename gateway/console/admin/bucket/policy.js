// The policy of a bucket, and its public access block.
import { call, save } from "../../lib/api.js";
import { html } from "../../lib/html.js";
import { href } from "../../lib/route.js";
import { useLoad } from "../../lib/state.js";
import { badge, button, card, emptyState, notice, whenLoaded } from "../../ui/widgets.js";
import { effectsOf } from "../effects.js";
import { checkbox, textArea } from "../fields.js";
import { settings, symbol } from "../parts.js";
import { reviewDialog } from "../review.js";
import { policyChanges, policyStatements } from "./wording.js";

const POLICY = "ACCESS_SETTING_POLICY";
const BLOCK = "ACCESS_SETTING_PUBLIC_ACCESS_BLOCK";

/** @type {[keyof dfs.PublicAccessBlock, label: string, awsName: string][]} */
const BLOCKS = [
  ["refusePolicy", "Refuse new public policies", "BlockPublicPolicy"],
  ["restrictBucket", "Ignore a public policy", "RestrictPublicBuckets"],
  ["refuseLists", "Refuse new public ACLs", "BlockPublicAcls"],
  ["ignoreLists", "Ignore public ACLs", "IgnorePublicAcls"],
];

/** @param {string} name @param {dfs.AccessSetting} setting */
const read = (name, setting) => call("GetBucketAccess", { name, setting });

/** @param {string} name @param {dfs.PublicAccessBlock | undefined} old */
function editBlock(name, old) {
  reviewDialog(`Block public access to ${name}`, {
    action: "Save",
    fields: BLOCKS.map(([flag, label, awsName]) => checkbox(label, flag, { defaultChecked: old?.[flag] }, awsName)),
    review: (values) => [
      BLOCKS.some(([flag]) => old?.[flag] && !values[flag]) &&
        "You lift a block. Files can then be made public, and what a policy or an ACL has made public before can be open to anyone at once.",
    ],
    async submit(values) {
      // Only what was changed, so that a block which somebody else has set meanwhile stays.
      const seen = await read(name, BLOCK);
      const block = { ...seen.block };
      for (const [flag] of BLOCKS) if (!!values[flag] !== !!old?.[flag]) block[flag] = !!values[flag];
      if (BLOCKS.every(([flag]) => !!block[flag] === !!seen.block?.[flag])) return;
      // A new bucket ignores public ACLs without a block. As part of one, that would also close what is published.
      const publicAcls = !block.ignoreLists;
      if (seen.ignoresListsByDefault) block.ignoreLists = false;
      await save("SetBucketAccess", { name, setting: BLOCK, block, publicAcls }, seen, values);
    },
  });
}

/** @param {string} name @param {string} old */
function editPolicy(name, old) {
  const example = {
    Effect: "Allow",
    Principal: { AWS: "arn:aws:iam:::user/bob" },
    Action: "s3:GetObject",
    Resource: `arn:aws:s3:::${name}/reports/*`,
  };
  const look = { rows: 14, placeholder: JSON.stringify({ Statement: [example] }, null, 2) };
  /** @type {(policy: string) => dfs.Methods["SetBucketAccess"][0]} */
  const change = (policy) => ({ name, setting: POLICY, policy: policy.trim() && policy });
  /** @type {import("../review.js").ReviewOptions} */
  const options = {
    action: "Save",
    fields: textArea("Policy", "policy", old, look, "JSON, as for S3. Leave it empty to remove the policy."),
    review: async ({ policy }) => [
      !!old && !policy.trim() && "The policy is removed, and no copy of it is kept.",
      ...policyChanges(old, policy),
      ...(await effectsOf({ setBucketAccess: change(policy) })),
    ],
    async submit({ policy, allowShared }) {
      const seen = await read(name, POLICY);
      if (seen.policy !== old)
        throw new Error("the policy was changed meanwhile: copy your text, cancel, and look at it again");
      await save("SetBucketAccess", change(policy), seen, { allowShared });
    },
  };
  reviewDialog(`Policy of ${name}`, options, { wide: true });
}

/** @param {{denies: boolean, sentence: string}} statement */
const statement = ({ denies, sentence }) =>
  html`<li>${denies ? symbol("close", "bad") : symbol("check", "info")}<div>${sentence}</div></li>`;

/** @param {{policy: string}} access */
const statements = ({ policy }) =>
  policy
    ? html`<ul class="admin-rules">${policyStatements(policy).map(statement)}</ul>`
    : emptyState("shield", "No policy", "A policy allows or forbids single actions, by user, path or network.");

/** @param {dfs.Bucket} bucket */
function exposure(bucket) {
  const details = html`<a class="button" href=${href("exposed")}>See what is shared</a>`;
  if (bucket.public) return notice("warn", "This bucket is public: it can be used without logging in.", details);
  if (bucket.publicFiles) return notice("warn", "Single files may be public, through their ACLs.", details);
  const apart = "That leaves out share links and publications.";
  return notice("ok", `No policy or ACL makes this bucket public. ${apart}`);
}

/** @param {{bucket: dfs.Bucket}} props */
export function Policy({ bucket }) {
  const { name } = bucket;
  const [block, policy] = [useLoad(() => read(name, BLOCK), []), useLoad(() => read(name, POLICY), [])];
  const blocks = whenLoaded(block, ({ block }) =>
    settings(
      ...BLOCKS.map(
        ([flag, label, awsName]) =>
          /** @type {import("../parts.js").Setting} */ ([
            label,
            awsName,
            block?.[flag] ? badge("On", "ok") : badge("Off"),
          ]),
      ),
    ),
  );
  const text = policy.data?.policy;
  return [
    exposure(bucket),
    card(
      "Policy",
      whenLoaded(policy, statements),
      text !== undefined && button(text ? "Edit policy" : "Add policy", () => editPolicy(name, text)),
    ),
    card("Block public access", blocks, block.data && button("Change", () => editBlock(name, block.data?.block))),
  ];
}
