// The dialogs that create, change and remove users and groups. A person is added in invitations.js.
import { call } from "../lib/api.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { field, select } from "../ui/forms.js";
import { confirmByName, formDialog } from "../ui/overlays.js";
import { checkbox, namesField, namesOf } from "./fields.js";
import { isSelf } from "./password.js";
import { ADMIN_WARNING, namesIn, ROLES } from "./principals.js";
import { reviewDialog } from "./review.js";
import { showApiKey } from "./secrets.js";

/** @param {boolean} defaultChecked */
const managedField = (defaultChecked) =>
  checkbox("Managed", "managed", { defaultChecked }, "Owns no bucket, and creates one only where a policy allows it.");

/** If that fails the user goes again, so that the form can be sent once more. @param {string} name */
const manageNewUser = (name) =>
  call("SetManagedUser", { user: name, managed: true }).catch(async (error) => {
    await call("RemovePrincipal", { name });
    throw error;
  });

export const addServiceAccount = () =>
  reviewDialog("New service account", {
    action: "Create",
    fields: [
      html`<p class="muted">A user for a program. It gets an API key, and no password.</p>`,
      field("Name", "name", { required: true }),
      select("Role", "role", ROLES),
      managedField(false),
    ],
    review: ({ role }) => [role === "ROLE_ADMIN" && ADMIN_WARNING],
    async submit({ name, role, managed }) {
      const request = { name: name.trim().toLowerCase(), role: /** @type {dfs.Role} */ (role) };
      const user = await call("CreatePrincipal", request);
      if (managed) await manageNewUser(user.name);
      const forS3 = html`
        <p>
          This key is for dfsctl, the SDK and REST. S3 tools need an S3 key, which you create
          under <a href=${href("keys", "", { user: user.name })}>Keys of ${user.name}</a>.
        </p>`;
      return () => showApiKey(`${user.name} was created`, user.apiKey, forS3);
    },
  });

export const addGroup = () =>
  formDialog("New group", {
    action: "Create",
    fields: field("Name", "name", { required: true }),
    submit: ({ name }) => call("CreateGroup", { name: name.trim().toLowerCase() }),
  });

/**
 * Only what was changed is sent, so that another administrator's change stays.
 * @param {string[]} before @param {string[]} after @param {(name: string) => {group: string, user: string}} pair
 */
async function setMemberships(before, after, pair) {
  for (const name of new Set([...after, ...before])) {
    const member = after.includes(name);
    if (member !== before.includes(name)) await call("SetMembership", { ...pair(name), member });
  }
}

/** @param {dfs.PrincipalInfo} user @param {dfs.PrincipalInfo[]} all */
export const editUser = ({ name, role, disabled, managed, groups }, all) =>
  reviewDialog(`Edit ${name}`, {
    action: "Save",
    fields: [
      select("Role", "role", ROLES, role),
      namesField("Groups", "groups", { choices: namesIn(all, true), chosen: groups, placeholder: "Add a group" }),
      managedField(managed),
      checkbox("Disabled", "disabled", { defaultChecked: disabled }, "The user's logins, keys and links do not work."),
    ],
    review: (values) => [
      values.role === "ROLE_ADMIN" && role !== "ROLE_ADMIN" && ADMIN_WARNING,
      isSelf(name) &&
        (values.role !== role || values.disabled) &&
        "You give up your own rights. Only another administrator can give them back.",
    ],
    async submit(values) {
      const change = {
        role: values.role === role ? undefined : /** @type {dfs.Role} */ (values.role),
        disabled: !!values.disabled === disabled ? undefined : !disabled,
      };
      // A lock-out must not wait for a mistyped group, and one's own rights must last for the groups.
      const setRights = () =>
        (change.role || change.disabled !== undefined) && call("SetPrincipal", { name, ...change });
      // No administrator is managed, so the order depends on the direction.
      if (managed && !values.managed) await call("SetManagedUser", { user: name, managed: false });
      if (!isSelf(name)) await setRights();
      if (!managed && values.managed) await call("SetManagedUser", { user: name, managed: true });
      await setMemberships(groups, namesOf(values, "groups"), (group) => ({ group, user: name }));
      if (isSelf(name)) await setRights();
    },
  });

/** @type {(group: string, all: dfs.PrincipalInfo[]) => string[]} */
export const membersOf = (group, all) => all.filter(({ groups }) => groups.includes(group)).map(({ name }) => name);

/** @param {string} group @param {dfs.PrincipalInfo[]} all */
export function editMembers(group, all) {
  const chosen = membersOf(group, all);
  const hint = "Members get all that is shared with the group.";
  formDialog(`Members of ${group}`, {
    action: "Save",
    fields: namesField("Members", "users", { choices: namesIn(all, false), chosen, placeholder: "Add a user", hint }),
    submit: (values) => setMemberships(chosen, namesOf(values, "users"), (user) => ({ group, user })),
  });
}

/** @param {dfs.PrincipalInfo} principal */
export const removePrincipal = ({ name, group }) =>
  confirmByName({
    action: "Remove",
    name,
    effect: group
      ? "Its members lose what was shared with the group."
      : isSelf(name)
        ? "This is your own account. You are logged out, and your keys and links end."
        : "The user's keys, sessions and links end. A user who owns a bucket cannot be removed, only disabled.",
    command: `dfsctl ${group ? "group" : "user"} rm ${name}`,
    run: () => call("RemovePrincipal", { name }),
  });
