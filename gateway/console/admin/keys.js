// The password, S3 keys and API keys: the user's own, or for an administrator those of `?user=`.
import { h } from "preact";
import { account, call } from "../lib/api.js";
import { DAY_MS, date, plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { providerButtons } from "../login.js";
import { accessHint, accessName, accessSelect } from "../sharing/access.js";
import { field, select } from "../ui/forms.js";
import { formDialog, openDialog } from "../ui/overlays.js";
import { badge, button, card, emptyState, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";
import { namesField, namesOf, textArea } from "./fields.js";
import { settings, symbol } from "./parts.js";
import { changePassword, isSelf, passwordProof } from "./password.js";
import { allPrincipals, roleName } from "./principals.js";
import { showApiKey, showS3Key } from "./secrets.js";

/** @typedef {dfs.ApiKeyInfo | dfs.S3KeyInfo} Key */

/** Suggests one page of buckets. Others can be typed. */
function BucketsField() {
  const buckets = useLoad(() => call("ListBuckets", {}), []).data?.buckets ?? [];
  const choices = buckets.map(({ name }) => name);
  return namesField("Only these buckets (optional)", "buckets", { choices, placeholder: "Choose a bucket" });
}

/** The server gives a user with single sign-on this long in place of "Never". */
const MAX_SSO_DAYS = 90;

/** The value is in days. @param {{user: string}} props */
function ExpiryField({ user }) {
  const { data: owner } = useLoad(
    async (signal) => (isSelf(user) ? account.value : (await allPrincipals(signal)).find(({ name }) => name === user)),
    [user],
  );
  /** @type {[number, string][]} */
  const choices = [1, 7, 30, MAX_SSO_DAYS].map((days) => [days, `In ${plural(days, "day")}`]);
  if (owner && !owner.oidcIssuer) choices.push([0, "Never"]);
  return [
    select("Expires", "days", choices, MAX_SSO_DAYS),
    owner?.oidcIssuer && html`<small>With single sign-on, a key lasts at most ${MAX_SSO_DAYS} days.</small>`,
  ];
}

const POLICY_HINT = "JSON, in place of access and buckets. The key may do only what both it and the user allow.";

/** @param {string} user @param {"S3" | "API"} kind */
function createKey(user, kind) {
  formDialog(`New ${kind} key`, {
    action: "Create",
    fields: [
      field("Label", "label", { required: true, placeholder: "Laptop backup" }),
      accessSelect([0, "All rights of the user"]),
      accessHint(),
      h(BucketsField, null),
      kind === "S3" && textArea("Policy (optional)", "policy", "", {}, POLICY_HINT),
      h(ExpiryField, { user }),
      account.value?.byLogin && passwordProof(user),
    ],
    async submit(values) {
      const { label, current, policy } = values;
      const terms = { user, label, current, lifetimeMs: String(Number(values.days) * DAY_MS) };
      const limits = { buckets: namesOf(values, "buckets"), actions: Number(values.actions) };
      if (kind === "API") showApiKey("Key created", (await call("CreateApiKey", { ...terms, ...limits })).apiKey);
      else if (!policy.trim()) showS3Key(await call("CreateS3Key", { ...terms, ...limits }));
      else if (limits.actions || limits.buckets.length)
        throw new Error("a key with a policy has no access level or buckets of its own: name them in the policy");
      else showS3Key(await call("CreateS3KeyWithPolicy", { ...terms, document: policy }));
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
  if ("document" in key && key.document) return "Limited by a policy";
  const buckets = key.buckets.length > 0 && `Only ${key.buckets.join(", ")}`;
  const limits = [accessName(key.actions), buckets, "keyPrefix" in key && shown(key.keyPrefix)];
  return limits.filter(Boolean).join(" · ") || (key.restricted ? "Files only" : "All rights");
}

/** @param {Key} key */
function expiry({ expiresUnixMs }) {
  if (!Number(expiresUnixMs)) return "Never expires";
  return Number(expiresUnixMs) < Date.now() ? badge("Expired", "warn") : `Expires ${date(expiresUnixMs)}`;
}

/** @param {Key} key */
function policyButton(key) {
  if (!("document" in key && key.document)) return null;
  const document = textArea("Document", "", key.document, { readonly: true, rows: 14 });
  return button("Policy", () => openDialog(`Policy of ${key.label || "this key"}`, document, { wide: true }));
}

/** @param {Key} key */
const keyItem = (key) => html`
  <div class="admin-item">
    ${symbol("key")}
    <div>
      <strong>${userText(key.label || "No label")}</strong>
      ${"accessKey" in key && html`<small class="admin-code">${key.accessKey}</small>`}
      <small>${scope(key)} · ${expiry(key)}</small>
    </div>
  </div>`;

const PURPOSES = { S3: "For aws, rclone and backup programs.", API: "For dfsctl, the SDK and scripts." };

/** @param {string} user @param {"S3" | "API"} kind @param {import("../lib/state.js").Loaded<{keys: Key[]}>} loaded */
const keysCard = (user, kind, loaded) =>
  card(
    `${kind} keys`,
    whenLoaded(loaded, ({ keys }) =>
      keys.length
        ? table(keys, (key) => key.credentialId, [
            ["Key", keyItem, "grow"],
            ["Actions", (key) => [policyButton(key), " ", button("Revoke", () => revoke(key))], "actions"],
          ])
        : emptyState("key", "No keys yet", `${PURPOSES[kind]} Give each its own key, so that you can revoke it alone.`),
    ),
    button(`New ${kind} key`, () => createKey(user, kind), { icon: "plus" }),
  );

/** @param {dfs.PrincipalInfo} user */
function profile({ name, role, groups, oidcIssuer }) {
  const login = oidcIssuer
    ? settings([
        "Single sign-on",
        "To create a key, log in again first. That counts for five minutes.",
        providerButtons(true),
      ])
    : settings([
        "Password",
        "A new one ends your other sessions, and the links that you made in the console",
        button("Change password", () => changePassword(name)),
      ]);
  return html`
    <section class="card admin-profile" aria-label="Login">
      <div class="admin-item">
        <span class="avatar" aria-hidden="true">${name[0]}</span>
        <div>
          <h2>${userText(name)}</h2>
          <p class="muted">${roleName(role)}${groups.length > 0 && ` · Member of ${groups.join(", ")}`}</p>
        </div>
      </div>
      ${login}
    </section>`;
}

/** @param {import("../lib/route.js").Route} route */
export function Keys({ query }) {
  const user = query.user ?? account.value?.name;
  const s3 = useLoad(() => call("ListS3Keys", { user }), [user]);
  const api = useLoad(() => call("ListApiKeys", { user }), [user]);
  const own = isSelf(user) && account.value;
  return [
    own
      ? pageHeader("Account", "How you log in, and the keys of your programs")
      : pageHeader(["Keys of ", userText(user)], "Credentials for S3 tools, dfsctl and the SDK"),
    html`<div class="admin-column stack">${own && profile(own)}${keysCard(user, "S3", s3)}${keysCard(user, "API", api)}</div>`,
  ];
}
