// The password, S3 keys and API keys: the user's own, or for an administrator those of `?user=`.
import { h } from "preact";
import { account, call } from "../lib/api.js";
import { DAY_MS, date, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { providerButtons } from "../login.js";
import { accessHint, accessName, accessSelect } from "../sharing/access.js";
import { expirySelect, field } from "../ui/forms.js";
import { formDialog } from "../ui/overlays.js";
import { button, card, emptyState, notice, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";
import { namesField, namesOf } from "./fields.js";
import { changePassword, isSelf, passwordProof } from "./password.js";
import { showApiKey, showS3Key } from "./secrets.js";

/** @typedef {dfs.ApiKeyInfo | dfs.S3KeyInfo} Key */

/** Suggests one page of buckets. Others can be typed. */
function BucketsField() {
  const buckets = useLoad(() => call("ListBuckets", {}), []).data?.buckets ?? [];
  const choices = buckets.map(({ name }) => name);
  return namesField("Only these buckets (optional)", "buckets", { choices, placeholder: "Choose a bucket" });
}

/** @param {string} user @param {"S3" | "API"} kind */
function createKey(user, kind) {
  formDialog(`New ${kind} key`, {
    action: "Create",
    fields: [
      field("Label", "label", { required: true, placeholder: "Laptop backup" }),
      accessSelect([0, "All rights of the user"]),
      accessHint(),
      h(BucketsField, null),
      expirySelect(90),
      account.value?.byLogin && passwordProof(user),
    ],
    async submit(values) {
      const terms = {
        user,
        label: values.label,
        buckets: namesOf(values, "buckets"),
        current: values.current,
        actions: Number(values.actions),
        lifetimeMs: String(Number(values.days) * DAY_MS),
      };
      if (kind === "API") showApiKey("Key created", (await call("CreateApiKey", terms)).apiKey);
      else showS3Key(await call("CreateS3Key", terms));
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

/** @param {string} user */
const passwordCard = (user) =>
  card(
    "Password",
    html`<p class="padded muted">A new password ends your other sessions, and the links that you made in the console.</p>`,
    button("Change password", () => changePassword(user), { icon: "lock" }),
  );

/** @param {import("../lib/route.js").Route} route */
export function Keys({ query }) {
  const user = query.user ?? account.value?.name;
  const s3 = useLoad(() => call("ListS3Keys", { user }), [user]);
  const api = useLoad(() => call("ListApiKeys", { user }), [user]);
  const login = account.value?.oidcIssuer
    ? notice("plain", "To create a key, log in again first. That counts for five minutes.", providerButtons(true))
    : passwordCard(user);
  return [
    isSelf(user)
      ? pageHeader("Account", "How you log in, and the keys of your programs")
      : pageHeader(["Keys of ", userText(user)], "Credentials for S3 tools, dfsctl and the SDK"),
    isSelf(user) && login,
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
