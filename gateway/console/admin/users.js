// Users and groups.
import { PAGE_ROWS } from "../files/listing.js";
import { call } from "../lib/api.js";
import { bytes, date, plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { menuButton } from "../ui/menu.js";
import { badge, button, card, emptyState, pageHeader, table, userText, whenLoaded } from "../ui/widgets.js";
import { addGroup, addServiceAccount, editMembers, editUser, membersOf, removePrincipal } from "./accounts.js";
import { addPerson, invite, revokeInvitation } from "./invitations.js";
import { linkPolicyCard } from "./link-policy.js";
import { symbol } from "./parts.js";
import { changePassword, isSelf } from "./password.js";
import { Policies } from "./policies.js";
import { allPrincipals, roleName } from "./principals.js";
import { editQuota, usageMeter } from "./quota.js";

const MAX_MEMBERS_NAMED = 5;

/** @param {dfs.PrincipalInfo} user */
function loginState({ disabled, oidcIssuer, invitation, hasPassword }) {
  if (disabled) return badge("Disabled", "warn");
  if (oidcIssuer) return badge("SSO");
  if (!invitation) return !hasPassword && badge("No password");
  const text = hasPassword ? "Reset link open" : "Invited";
  return html`<span title="Until ${date(invitation.expiresUnixMs)}">${badge(text, "info")}</span>`;
}

/** @param {dfs.PrincipalInfo} principal */
const policyNames = ({ policies }) =>
  policies.length > 0 && html`<small>${userText(`Policies: ${policies.join(", ")}`)}</small>`;

/** @param {dfs.PrincipalInfo} user */
const identity = (user) => html`
  <div class="admin-item">
    <span class="avatar" aria-hidden="true">${user.name[0]}</span>
    <div>
      <div class="admin-words">
        <strong>${userText(user.name)}</strong>${isSelf(user.name) && badge("You", "info")}${loginState(user)}
        ${user.managed && badge("Managed")}
      </div>
      ${policyNames(user)}
      <small class="admin-narrow">${[roleName(user.role), bytes(user.usage?.stored?.bytes ?? 0), ...user.groups].join(" · ")}</small>
    </div>
  </div>`;

/** @param {dfs.PrincipalInfo} group @param {string[]} members */
function groupIdentity(group, members) {
  const named = members.slice(0, MAX_MEMBERS_NAMED).join(", ") + (members.length > MAX_MEMBERS_NAMED ? ", …" : "");
  return html`
    <div class="admin-item">
      ${symbol("users", "info")}
      <div><strong>${userText(group.name)}</strong><small>${userText(named)}</small>${policyNames(group)}</div>
    </div>`;
}

/** @param {dfs.PrincipalInfo} user @param {dfs.PrincipalInfo[]} all @returns {import("../ui/menu.js").MenuItems} */
function userItems(user, all) {
  const { name, invitation, hasPassword, oidcIssuer, disabled } = user;
  const inviting = hasPassword ? "Reset password by link" : invitation ? "Invite again" : "Invite";
  return [
    { label: "Role, groups and status", icon: "edit", act: () => editUser(user, all) },
    { label: "Quota", icon: "disk", act: () => editQuota({ user: name }, user) },
    { label: "Keys", icon: "key", link: { href: href("keys", "", { user: name }) } },
    { label: "Audit log", icon: "audit", link: { href: href("audit", "", { user: name }) } },
    "-",
    !oidcIssuer && !disabled && !isSelf(name) && { label: inviting, icon: "mail", act: () => invite(user) },
    invitation && { label: "Revoke invitation", icon: "close", act: () => revokeInvitation(name, invitation) },
    !oidcIssuer && { label: "Set password", icon: "lock", act: () => changePassword(name) },
    "-",
    { label: "Remove", icon: "trash", danger: true, act: () => removePrincipal(user) },
  ];
}

/** @param {dfs.PrincipalInfo[]} users @param {dfs.PrincipalInfo[]} all */
const userTable = (users, all) =>
  users.length
    ? table(users, ({ name }) => name, [
        ["Name", identity, "grow"],
        ["Role", ({ role }) => roleName(role), "wide"],
        ["Groups", ({ groups }) => groups.map((group) => badge(group)), "wide wrap"],
        ["Storage", ({ usage }) => usageMeter(usage), "number wide admin-cell"],
        ["Actions", (user) => menuButton(`Actions for ${user.name}`, () => userItems(user, all)), "actions"],
      ])
    : emptyState("search", "No user has such a name", "Try a shorter part of it.");

/** @param {dfs.PrincipalInfo} group @param {dfs.PrincipalInfo[]} all */
const groupMenu = (group, all) =>
  menuButton(`Actions for ${group.name}`, () => [
    { label: "Members", icon: "users", act: () => editMembers(group.name, all) },
    { label: "Remove", icon: "trash", danger: true, act: () => removePrincipal(group) },
  ]);

/** @param {dfs.PrincipalInfo[]} groups @param {dfs.PrincipalInfo[]} all */
const groupTable = (groups, all) =>
  groups.length
    ? table(groups, ({ name }) => name, [
        ["Name", (group) => groupIdentity(group, membersOf(group.name, all)), "grow"],
        ["Members", ({ name }) => plural(membersOf(name, all).length, "member"), "number"],
        ["Actions", (group) => groupMenu(group, all), "actions"],
      ])
    : emptyState("users", "No groups here", "With a group you share with a whole team at once.");

/** @param {import("../lib/route.js").Route} route */
export function Users({ query: { q = "" } }) {
  const status = useLoad(() => call("ClusterStatus", {}), []).data;
  /** @param {{target: HTMLInputElement}} event */
  const onInput = ({ target }) => replaceRoute(href("users", "", { q: target.value }));
  /** @param {dfs.PrincipalInfo[]} all @param {boolean} ofGroups */
  const section = (all, ofGroups) => {
    const found = all.filter(
      ({ group, name }) => group === ofGroups && name.toLowerCase().includes(q.trim().toLowerCase()),
    );
    const first = found.slice(0, PAGE_ROWS);
    const more = found.length > PAGE_ROWS && html`<small>The first ${PAGE_ROWS} of ${found.length}</small>`;
    return ofGroups
      ? card("Groups", groupTable(first, all), more, button("New group", addGroup, { icon: "plus" }))
      : card("Users", userTable(first, all), more, button("New service account", addServiceAccount, { icon: "plus" }));
  };
  return [
    pageHeader(
      "Users and groups",
      "Who can log in, and how much they may store",
      html`<input type="search" class="admin-search" aria-label="Search" placeholder="Search by name" value=${q} onInput=${onInput} />`,
      button("Add person", addPerson, { icon: "user-plus", kind: "primary" }),
    ),
    whenLoaded(
      useLoad(allPrincipals, []),
      (all) =>
        html`<div class="admin-table stack">${section(all, false)}${section(all, true)}<${Policies} all=${all} /></div>`,
    ),
    status && linkPolicyCard("", status),
  ];
}
