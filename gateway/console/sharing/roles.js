// Access levels and audiences, in the words of people who share files. access.js has the words for keys.
import { accessName } from "./access.js";

export const EVERYONE = "everyone";
export const ALL_USERS = "authenticated";

const ROLES = [
  { actions: 3, name: "Can view", allows: "open and download every file" },
  { actions: 15, name: "Can upload", allows: "open, add, replace and delete files" },
  { actions: 79, name: "Can edit", allows: "open, add, replace and delete files, and restore older versions" },
  { actions: 63, name: "Can manage", allows: "edit files, delete them for good, change settings and share" },
];

/** Only a bucket can be managed. @param {boolean} isBucket */
export const rolesFor = (isBucket) => (isBucket ? ROLES : ROLES.slice(0, -1));

/** @param {number} actions */
const roleOf = (actions) => ROLES.find((role) => role.actions === actions);

/** @param {number} actions */
export const roleName = (actions) => roleOf(actions)?.name ?? `Can ${accessName(actions)}`;

/** The end of "They will be able to …". @param {number} actions */
export const roleEffect = (actions) => roleOf(actions)?.allows ?? accessName(actions);

/** @param {dfs.Rights} rights */
export function roleNameOf({ manage, write, versions }) {
  if (manage) return roleName(63);
  return roleName(write ? (versions ? 79 : 15) : 3);
}

/** @param {string} name Of a user, a group or an audience. */
export function granteeName(name) {
  if (name === EVERYONE) return "Anyone, without logging in";
  return name === ALL_USERS ? "All users" : name;
}

/** @param {{name: string, group: boolean}} grantee */
export function granteeIcon({ name, group }) {
  if (name === EVERYONE) return "globe";
  return group || name === ALL_USERS ? "users" : "user";
}
