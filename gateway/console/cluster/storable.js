// How much can still be stored, as the leader has estimated it.
import { bytes, plural } from "../lib/format.js";

/** @typedef {{bytes: string, policy?: Partial<dfs.Policy>}} Space */

/** @param {Space} space */
function line({ bytes: amount, policy }) {
  const redundancy = policy?.dataShards
    ? `erasure code ${policy.dataShards}+${policy.parityShards}`
    : plural(policy?.target ?? 0, "copy", "copies");
  return `${Number(amount) ? `About ${bytes(amount)} of` : "No more"} files fit with ${redundancy}`;
}

/**
 * Under the default policy, and under a better erasure code if the disks allow one. An older leader gives neither.
 * @param {{storable?: Space, storableWithCode?: Space} | undefined} health
 */
export const storableLines = (health) => [
  ...(health?.storable ? [line(health.storable)] : []),
  ...(health?.storableWithCode ? [`${line(health.storableWithCode)}, which could be the default`] : []),
];
