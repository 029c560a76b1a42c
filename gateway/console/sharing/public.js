// What of a bucket can be used without logging in, in sentences.
import { EVERYONE, roleName } from "./roles.js";

/** @param {dfs.Bucket} bucket @param {string[]} readable @returns {{path: string, details: string[]}[]} */
export function publicPlaces(bucket, readable) {
  const root = `/${bucket.name}/`;
  const everyone = bucket.permissions.find(({ name }) => name === EVERYONE);
  if (everyone) return [{ path: root, details: ["Anyone, without logging in", roleName(everyone.actions)] }];
  const places = readable.map((path) => ({
    path,
    details: [`Anyone can read ${path.endsWith("/") ? "all files in it" : "it"}, by a policy or ACL`],
  }));
  if (!bucket.public) return places;
  // The server lists only what can be read.
  const more = "A policy or ACL opens this bucket without logging in, which may include listing, uploading or deleting";
  const whole = { path: root, details: readable.includes(root) ? ["Anyone can read all files in it", more] : [more] };
  return [whole, ...places.filter(({ path }) => path !== root)];
}
