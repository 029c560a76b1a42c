// What of a bucket can be used without logging in, in sentences.
import { EVERYONE, roleName } from "./roles.js";

/** @param {dfs.Bucket} bucket @param {string[]} readable @returns {{path: string, details: string[]}[]} */
export function publicPlaces(bucket, readable) {
  const root = `/${bucket.name}/`;
  const everyone = bucket.permissions.find(({ name }) => name === EVERYONE);
  if (everyone) return [{ path: root, details: ["Anyone, without logging in", roleName(everyone.actions)] }];
  if (bucket.public && !readable.length)
    return [{ path: root, details: ["A policy or ACL allows something here without logging in"] }];
  return readable.map((path) => ({
    path,
    details: [`Anyone can read ${path.endsWith("/") ? "all files in it" : "it"}, by a policy or ACL`],
  }));
}
