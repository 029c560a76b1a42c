// Users and groups.
import { PAGE_ROWS } from "../files/listing.js";
import { call } from "../lib/api.js";
import { date } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { field, select } from "../ui/forms.js";
import { confirmByName, formDialog } from "../ui/overlays.js";
import { badge, button, card, emptyState, iconButton, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";
import { showSecrets } from "./keys.js";
import { editQuota, usageMeter } from "./quota.js";

/** @type {[dfs.Role, string][]} */
const ROLES = [
  ["ROLE_USER", "User"],
  ["ROLE_READONLY", "Read-only"],
  ["ROLE_ADMIN", "Administrator"],
];

const createUser = () =>
  formDialog("New user", {
    action: "Create",
    fields: [
      field("Name", "name", { required: true }),
      select("Role", "role", ROLES),
      html`<small>The user gets an API key. For the console, set a password under the user's Keys.</small>`,
    ],
    async submit({ name, role }) {
      const user = await call("CreatePrincipal", { name: name.trim(), role: /** @type {dfs.Role} */ (role) });
      showSecrets(`${user.name} was created`, { "API key": user.apiKey });
    },
  });

const createGroup = () =>
  formDialog("New group", {
    action: "Create",
    fields: field("Name", "name", { required: true }),
    submit: ({ name }) => call("CreateGroup", { name: name.trim() }),
  });

/** @param {dfs.PrincipalInfo} user */
const editUser = ({ name, role, disabled, groups }) =>
  formDialog(`Edit ${name}`, {
    action: "Save",
    fields: [
      select("Role", "role", ROLES, role),
      select(
        "Status",
        "disabled",
        [
          ["false", "Active"],
          ["true", "Disabled"],
        ],
        String(disabled),
      ),
      field("Groups", "groups", { defaultValue: groups.join(", ") }, "Separate names with commas."),
    ],
    // Only what was changed is sent, so that another administrator's change stays.
    async submit(values) {
      if (values.disabled !== String(disabled)) await call("SetPrincipal", { name, disabled: !disabled });
      const wanted = values.groups.split(/[\s,]+/).filter(Boolean);
      for (const group of new Set([...wanted, ...groups])) {
        const member = wanted.includes(group);
        if (member !== groups.includes(group)) await call("SetMembership", { group, user: name, member });
      }
      if (values.role !== role) await call("SetPrincipal", { name, role: /** @type {dfs.Role} */ (values.role) });
    },
  });

/** @param {dfs.PrincipalInfo} principal */
const removeButton = ({ name, group }) =>
  iconButton("trash", `Remove ${name}`, () =>
    confirmByName({
      action: "Remove",
      name,
      effect: group ? "Its members lose what was shared with the group." : "The user's keys, sessions and links end.",
      command: `dfsctl ${group ? "group" : "user"} rm ${name}`,
      run: () => call("RemovePrincipal", { name }),
    }),
  );

/** @param {dfs.PrincipalInfo} user */
const identity = ({ name, disabled, oidcIssuer }) => html`
  <span class="entry">
    <span class="avatar" aria-hidden="true">${name[0]}</span>${userText(name)}
    ${oidcIssuer && badge("SSO")}${disabled && badge("Disabled", "warn")}
  </span>`;

/** @param {dfs.PrincipalInfo} user */
const userActions = (user) => [
  button("Edit", () => editUser(user), { kind: "quiet" }),
  button("Quota", () => editQuota({ user: user.name }, user.usage?.quota), { kind: "quiet" }),
  html`<a class="button quiet" href=${href("keys", "", { user: user.name })}>Keys</a>`,
  removeButton(user),
];

/** @param {dfs.PrincipalInfo[]} users */
const userTable = (users) =>
  table(users, ({ name }) => name, [
    ["Name", identity, "grow"],
    ["Role", (user) => ROLES.find(([role]) => role === user.role)?.[1], "wide"],
    ["Groups", ({ groups }) => groups.map((group) => badge(group)), "wide wrap"],
    ["Storage", ({ usage }) => usageMeter(usage), "number wide"],
    ["Actions", userActions, "actions"],
  ]);

/** @param {dfs.PrincipalInfo[]} groups */
const groupTable = (groups) =>
  groups.length
    ? table(groups, ({ name }) => name, [
        ["Name", identity, "grow"],
        ["Created", (group) => date(group.createdUnixMs), "wide"],
        ["Actions", removeButton, "actions"],
      ])
    : emptyState("users", "No groups here", "Share a bucket with a group to give a whole team access.");

/** The cluster lists them by id, so all are needed to sort and search by name. @param {AbortSignal} signal */
async function allPrincipals(signal) {
  const all = [];
  let cursor = "";
  do {
    signal.throwIfAborted();
    const page = await call("ListPrincipals", { cursor });
    all.push(...page.principals);
    cursor = page.nextCursor;
  } while (cursor);
  return all.sort((one, other) => one.name.localeCompare(other.name));
}

/** @param {import("../lib/route.js").Route} route */
export function Users({ query: { q = "" } }) {
  /** @param {{target: HTMLInputElement}} event */
  const onInput = ({ target }) => replaceRoute(href("users", "", { q: target.value }));
  /** @param {dfs.PrincipalInfo[]} all @param {boolean} ofGroups */
  const section = (all, ofGroups) => {
    const found = all.filter(
      ({ group, name }) => group === ofGroups && name.toLowerCase().includes(q.trim().toLowerCase()),
    );
    const more = found.length > PAGE_ROWS && html`<small>The first ${PAGE_ROWS} of ${found.length}</small>`;
    return card(ofGroups ? "Groups" : "Users", (ofGroups ? groupTable : userTable)(found.slice(0, PAGE_ROWS)), more);
  };
  return [
    pageHeader(
      "Users and groups",
      "Who can log in, and how much they may store",
      html`<input type="search" aria-label="Search" placeholder="Search by name" value=${q} onInput=${onInput} />`,
      button("New group", createGroup, { icon: "plus" }),
      button("New user", createUser, { icon: "plus", kind: "primary" }),
    ),
    whenLoaded(useLoad(allPrincipals, []), (all) => [section(all, false), section(all, true)]),
  ];
}
