// API keys, S3 keys and the password: the user's own, or for an administrator those of `?user=`.
import { accessHint, accessName, accessSelect } from "../files/access.js";
import { account, call } from "../lib/api.js";
import { DAY_MS, date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { providerButtons } from "../login.js";
import { expirySelect, field } from "../ui/forms.js";
import { copyField, formDialog, openDialog, toast } from "../ui/overlays.js";
import { button, card, emptyState, notice, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";

/** @typedef {dfs.ApiKeyInfo | dfs.S3KeyInfo} Key */

/** @param {string} user */
const isSelf = (user) => user === account.value?.name;

/** @param {string} user */
const passwordProof = (user) =>
  isSelf(user) &&
  !account.value?.oidcIssuer &&
  field("Your current password", "current", {
    type: "password",
    autocomplete: "current-password",
    required: account.value?.byLogin,
  });

/** @type {(title: string, secrets: Record<string, string>) => void} */
export const showSecrets = (title, secrets) =>
  openDialog(title, [
    Object.entries(secrets).map(([label, value]) => copyField(label, value)),
    notice("warn", "Copy this now: it cannot be shown again."),
  ]);

/** @param {string} user @param {"S3" | "API"} kind */
function createKey(user, kind) {
  formDialog(`New ${kind} key`, {
    action: "Create",
    fields: [
      field("Label", "label", { required: true, placeholder: "Laptop backup" }),
      accessSelect([0, "All rights of the user"]),
      accessHint(),
      field("Only these buckets (optional)", "names", {}, "Separate names with commas."),
      expirySelect(90),
      account.value?.byLogin && passwordProof(user),
    ],
    async submit({ label, actions, names, days, current }) {
      const buckets = names.split(/[\s,]+/).filter(Boolean);
      const terms = {
        user,
        label,
        buckets,
        current,
        actions: Number(actions),
        lifetimeMs: String(Number(days) * DAY_MS),
      };
      if (kind === "API") return showSecrets("Key created", { "API key": (await call("CreateApiKey", terms)).apiKey });
      const { accessKey, secretKey } = await call("CreateS3Key", terms);
      showSecrets("Key created", { "Access key": accessKey, "Secret key": secretKey });
    },
  });
}

/** @param {string} user */
function setPassword(user) {
  const fresh = { type: "password", required: true, autocomplete: "new-password" };
  formDialog(`Password of ${user}`, {
    action: "Save",
    fields: [passwordProof(user), field("New password", "password", fresh), field("Repeat it", "again", fresh)],
    async submit({ password, again, current }) {
      if (password !== again) throw new Error("the two passwords differ");
      await call("SetPassword", { user, password, current });
      toast("Password set");
    },
  });
}

/** @param {Key} key */
const revoke = ({ credentialId, label }) =>
  formDialog(`Revoke ${label || "this key"}`, {
    action: "Revoke",
    danger: true,
    fields: html`<p>Programs that use this key, and links that were made with it, stop working at once.</p>`,
    submit: () => call("RevokeApiKey", { credentialId }),
  });

/** @param {Key} key */
function scope(key) {
  const limits = [accessName(key.actions), key.buckets.join(", "), "keyPrefix" in key && shown(key.keyPrefix)];
  return limits.filter(Boolean).join(" · ") || (key.restricted ? "Files only" : "All rights");
}

/** @param {{keys: Key[]}} list */
const keyTable = ({ keys }) =>
  keys.length
    ? table(keys, (key) => key.credentialId, [
        [
          "Label",
          (key) => [userText(key.label || "No label"), "accessKey" in key && html`<small>${key.accessKey}</small>`],
          "grow",
        ],
        ["Access", scope, "wide"],
        ["Expires", (key) => date(key.expiresUnixMs), "wide"],
        ["Actions", (key) => button("Revoke", () => revoke(key)), "actions"],
      ])
    : emptyState("key", "No keys yet", "Give each program its own key, so that you can revoke it alone.");

/** @param {import("../lib/route.js").Route} route */
export function Keys({ query }) {
  const user = query.user ?? account.value?.name;
  const s3 = useLoad(() => call("ListS3Keys", { user }), [user]);
  const api = useLoad(() => call("ListApiKeys", { user }), [user]);
  const isFederated = isSelf(user) && account.value?.oidcIssuer;
  return [
    pageHeader(
      isSelf(user) ? "Keys" : ["Keys of ", userText(user)],
      "Credentials for S3 tools, dfsctl and the SDK",
      !isFederated && button("Set password", () => setPassword(user)),
    ),
    isFederated &&
      notice("plain", "To create a key, log in again first. That counts for five minutes.", providerButtons(true)),
    card(
      "S3 keys",
      whenLoaded(s3, keyTable),
      button("New S3 key", () => createKey(user, "S3"), { icon: "plus" }),
    ),
    card(
      "API keys",
      whenLoaded(api, keyTable),
      button("New API key", () => createKey(user, "API"), { icon: "plus" }),
    ),
  ];
}
