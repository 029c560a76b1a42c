// The dialogs that create, change and remove users and groups. A person is added in invitations.js.
import { call, save } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { field, select } from "../ui/forms.js";
import { confirmByName, formDialog, toast } from "../ui/overlays.js";
import { notice } from "../ui/widgets.js";
import { editAssignees } from "./assignees.js";
import { effectsOf } from "./effects.js";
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

/** The fields that the form has changed. @param {dfs.PrincipalInfo} user @param {Record<string, string>} values */
function changedRights({ name, role, disabled, managed, groups }, values) {
  const names = namesOf(values, "groups");
  const isSame = names.length === groups.length && names.every((group) => groups.includes(group));
  const request = {
    name,
    role: values.role === role ? undefined : /** @type {dfs.Role} */ (values.role),
    disabled: !!values.disabled === disabled ? undefined : !disabled,
    managed: !!values.managed === managed ? undefined : !managed,
    groups: isSame ? undefined : { names },
  };
  // A lock-out by SetPrincipal also works while a rollback stops other writes.
  return { request, isPlain: isSame && request.managed === undefined && !isSelf(name) };
}

/** @param {dfs.PrincipalInfo} user @param {dfs.PrincipalInfo[]} all */
export function editUser(user, all) {
  const { name, role, disabled, managed, groups } = user;
  reviewDialog(`Edit ${name}`, {
    action: "Save",
    fields: [
      select("Role", "role", ROLES, role),
      namesField("Groups", "groups", { choices: namesIn(all, true), chosen: groups, placeholder: "Add a group" }),
      managedField(managed),
      checkbox("Disabled", "disabled", { defaultChecked: disabled }, "The user's logins, keys and links do not work."),
    ],
    async review(values) {
      const { request, isPlain } = changedRights(user, values);
      const effects = await effectsOf(isPlain ? { setPrincipal: request } : { setRights: request });
      return [request.role === "ROLE_ADMIN" && ADMIN_WARNING, ...effects];
    },
    submit(values) {
      const { request, isPlain } = changedRights(user, values);
      return save(isPlain ? "SetPrincipal" : "SetRights", request, user);
    },
  });
}

/** @type {(group: string, all: dfs.PrincipalInfo[]) => string[]} */
export const membersOf = (group, all) => all.filter(({ groups }) => groups.includes(group)).map(({ name }) => name);

/** @param {string} group @param {dfs.PrincipalInfo[]} all */
export const editMembers = (group, all) =>
  editAssignees(`Members of ${group}`, { group }, all, {
    label: "Members",
    choices: namesIn(all, false),
    chosen: membersOf(group, all),
    placeholder: "Add a user",
    hint: "Members get all that is shared with the group.",
  });

/** @param {dfs.PrincipalInfo} principal */
export async function removePrincipal(principal) {
  const { name, group } = principal;
  try {
    const effects = group ? await effectsOf({ removePrincipal: { name } }) : [];
    confirmByName({
      action: "Remove",
      name,
      effect: group
        ? "Its members lose what was shared with the group."
        : isSelf(name)
          ? "This is your own account. You are logged out, and your keys and links end."
          : "The user's keys, sessions and links end. A user who owns a bucket cannot be removed, only disabled.",
      warnings: effects.map((effect) => notice("warn", effect)),
      command: `dfsctl ${group ? "group" : "user"} rm ${name}`,
      run: () => save("RemovePrincipal", { name }, principal),
    });
  } catch (error) {
    toast(errorText(error), true);
  }
}
