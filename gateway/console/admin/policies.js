// IAM policies, and the users and groups that have them.
import { account, call, ignoring, save } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { field, select } from "../ui/forms.js";
import { menuButton } from "../ui/menu.js";
import { formDialog, openDialog, toast } from "../ui/overlays.js";
import { button, card, emptyState, notice, table, userText, whenLoaded } from "../ui/widgets.js";
import { editAssignees } from "./assignees.js";
import { effectsOf } from "./effects.js";
import { textArea } from "./fields.js";
import { symbol } from "./parts.js";
import { reviewDialog } from "./review.js";

const EXAMPLE = {
  Version: "2012-10-17",
  Statement: [
    { Effect: "Allow", Action: ["s3:GetObject", "s3:PutObject"], Resource: "arn:aws:s3:::photos/uploads/*" },
    {
      Effect: "Allow",
      Action: "s3:ListBucket",
      Resource: "arn:aws:s3:::photos",
      Condition: { StringLike: { "s3:prefix": "uploads/*" } },
    },
  ],
};
const MAX_HOLDERS_NAMED = 5;

/** Null: the cluster has no policies before its upgrade is finished. @param {AbortSignal} signal */
async function allPolicies(signal) {
  const all = [];
  let cursor = "";
  do {
    signal.throwIfAborted();
    const page = await call("ListIamPolicies", { cursor }).catch(ignoring("unimplemented", "failed_precondition"));
    if (!page) return null;
    all.push(...page.iamPolicies);
    cursor = page.nextCursor;
  } while (cursor);
  return all;
}

/** @type {(policy: string, all: dfs.PrincipalInfo[]) => string[]} */
const holdersOf = (policy, all) => all.filter(({ policies }) => policies.includes(policy)).map(({ name }) => name);

/** @param {string[]} names */
const some = (names) => names.slice(0, MAX_HOLDERS_NAMED).join(", ") + (names.length > MAX_HOLDERS_NAMED ? ", …" : "");

/** @param {string[]} warnings */
const warningNotices = (warnings) => warnings.map((warning) => notice("warn", userText(warning)));

/** @param {dfs.PrincipalInfo[]} all @param {dfs.IamPolicyInfo} [old] */
function editPolicy(all, old) {
  const owner = old?.ownerName ?? account.value?.name ?? "";
  const owners = new Set([owner, ...all.filter((one) => !one.group && !one.managed).map(({ name }) => name)]);
  const holders = old ? holdersOf(old.name, all) : [];
  const look = { rows: 14, required: true, placeholder: JSON.stringify(EXAMPLE, null, 2) };
  /** @param {Record<string, string>} values */
  const change = (values) => ({
    name: old?.name ?? values.name.trim(),
    document: values.document,
    owner: values.owner === owner ? "" : values.owner,
  });
  /** @type {import("./review.js").ReviewOptions} */
  const options = {
    action: "Save",
    fields: [
      old ? warningNotices(old.warnings) : field("Name", "name", { required: true }),
      select(
        "Owner",
        "owner",
        [...owners].map((name) => [name, name]),
        owner,
      ),
      html`<small>Allows reach only the owner's buckets, also later ones. Denies hold in all buckets.</small>`,
      textArea("Document", "document", old?.document ?? "", look),
    ],
    review: async (values) =>
      holders.length
        ? [
            `This changes the rights of ${some(holders)} at once.`,
            ...(await effectsOf({ putIamPolicy: change(values) })),
          ]
        : [],
    async submit(values) {
      const { name } = change(values);
      const now = await call("GetIamPolicy", { name }).catch(ignoring("not_found"));
      if (now && !old) throw new Error("a policy of this name exists: edit it, or choose another name");
      if (now?.document !== old?.document)
        throw new Error("the policy was changed meanwhile: copy your text, cancel, and look at it again");
      const { warnings } = await save("PutIamPolicy", change(values), old ?? all[0]);
      if (warnings.length) return () => openDialog(`Parts of ${name} have no effect`, warningNotices(warnings));
    },
  };
  reviewDialog(old ? `Edit ${old.name}` : "New policy", options, { wide: true });
}

/** @param {dfs.IamPolicyInfo} policy @param {dfs.PrincipalInfo[]} all */
const editHolders = ({ name, ownerName, warnings }, all) =>
  editAssignees(`Who has ${name}`, { policyName: name }, all, {
    label: "Users and groups",
    notes: warningNotices(warnings),
    choices: all.map((principal) => principal.name),
    chosen: holdersOf(name, all),
    placeholder: "Add a user or group",
    hint: `They get what the policy allows in the buckets of ${ownerName}.`,
  });

/** @param {dfs.IamPolicyInfo} policy */
const removePolicy = (policy) =>
  formDialog(`Remove ${policy.name}`, {
    action: "Remove",
    danger: true,
    fields: html`<p>No copy of its document is kept. A policy that is attached cannot be removed.</p>`,
    submit: () => save("DeleteIamPolicy", { name: policy.name }, policy),
  });

/** @param {dfs.IamPolicyInfo} policy @param {dfs.PrincipalInfo[]} all */
function policyMenu(policy, all) {
  const { name } = policy;
  /** The list has neither documents nor warnings. @param {(whole: dfs.IamPolicyInfo) => void} open */
  const withWhole = (open) => () => call("GetIamPolicy", { name }).then(open, (error) => toast(errorText(error), true));
  return menuButton(`Actions for the policy ${name}`, () => [
    { label: "Edit", icon: "edit", act: withWhole((whole) => editPolicy(all, whole)) },
    { label: "Users and groups", icon: "users", act: withWhole((whole) => editHolders(whole, all)) },
    { label: "Remove", icon: "trash", danger: true, act: () => removePolicy(policy) },
  ]);
}

/** @param {dfs.IamPolicyInfo} policy @param {dfs.PrincipalInfo[]} all */
function policyItem({ name, ownerName, only }, all) {
  const holders = holdersOf(name, all);
  const attached = holders.length ? `Attached to ${some(holders)}` : "Not attached";
  return html`
    <div class="admin-item">
      ${symbol("shield", "info")}
      <div>
        <strong>${userText(name)}</strong>
        <small>${userText(`Reaches ${only ? "some" : "all"} buckets of ${ownerName} · ${attached}`)}</small>
      </div>
    </div>`;
}

/** @param {{all: dfs.PrincipalInfo[]}} props */
export function Policies({ all }) {
  const loaded = useLoad(allPolicies, []);
  if (loaded.data === null) return null;
  const list = whenLoaded(loaded, (policies) =>
    policies?.length
      ? table(policies, ({ name }) => name, [
          ["Name", (policy) => policyItem(policy, all), "grow"],
          ["Actions", (policy) => policyMenu(policy, all), "actions"],
        ])
      : emptyState("shield", "No policies", "A policy allows or denies S3 actions to users and groups."),
  );
  return card(
    "Policies",
    list,
    button("New policy", () => editPolicy(all), { icon: "plus" }),
  );
}
