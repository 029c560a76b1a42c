// All users and groups.
import { call } from "../lib/api.js";
import { compareNames } from "../lib/order.js";

/** @type {[dfs.Role, string][]} */
export const ROLES = [
  ["ROLE_USER", "User"],
  ["ROLE_READONLY", "Read-only"],
  ["ROLE_ADMIN", "Administrator"],
];

/** @param {dfs.Role} role */
export const roleName = (role) => ROLES.find(([known]) => known === role)?.[1];

export const ADMIN_WARNING = "An administrator can read and delete all files, and manage all users and the cluster.";

/** The cluster lists them by id, so all are needed to sort and search by name. @param {AbortSignal} signal */
export async function allPrincipals(signal) {
  const all = [];
  let cursor = "";
  do {
    signal.throwIfAborted();
    const page = await call("ListPrincipals", { cursor });
    all.push(...page.principals);
    cursor = page.nextCursor;
  } while (cursor);
  return all.sort((one, other) => compareNames(one.name, other.name));
}

/** @type {(all: dfs.PrincipalInfo[], ofGroups: boolean) => string[]} */
export const namesIn = (all, ofGroups) => all.filter(({ group }) => group === ofGroups).map(({ name }) => name);
