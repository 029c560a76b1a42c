// How safe a file is, and what a proof has shown, in words. Both count as `dfsctl stat` and `dfsctl prove` do: s shards of a code
// k+m are s - k + 1 copies.
import { count, plural, sum } from "../../lib/format.js";

/** @typedef {{tone: import("../../ui/widgets.js").Tone, title: string, text: string}} Verdict */
/** @typedef {dfs.Methods["ProveFile"][1]} Proof */

/** @type {(present: number, wanted: number) => string} */
const copies = (present, wanted) =>
  present > wanted ? plural(present, "copy", "copies") : `${present} of ${plural(wanted, "copy", "copies")}`;

/** @param {dfs.Location} location */
const isReadable = ({ nodeState, doubted }) =>
  !doubted && nodeState !== "NODE_STATE_DOWN" && nodeState !== "NODE_STATE_REMOVED";

/**
 * @param {dfs.ChunkLocations} chunk That with the fewest copies.
 * @param {number} clusterDisks The figure of the Cluster page, which also counts metadata servers and disks that share a device.
 * @returns {Verdict}
 */
export function redundancy({ present, wanted, erasure, locations }, clusterDisks = Infinity) {
  const title = copies(present, wanted);
  if (present === 0) {
    // Copies on a draining node do not count, but are read.
    const readable = locations.filter(isReadable);
    const shards = new Set(readable.map(({ shard }) => shard));
    return shards.has(undefined) || shards.size >= Number.parseInt(erasure, 10)
      ? { tone: "warn", title, text: "It can be read, but depends on disks that are being emptied." }
      : { tone: "bad", title, text: "It cannot be read in full until a disk that has it is back." };
  }
  const margin =
    present === 1
      ? "It depends on every disk that has it now."
      : clusterDisks < present - 1
        ? `It has ${plural(present - 1, "copy", "copies")} to spare, but the cluster as a whole survives the loss of ${plural(clusterDisks, "disk")}.`
        : `It survives the loss of ${plural(present - 1, "disk")}.`;
  return present < wanted
    ? { tone: "warn", title, text: `It can be read, but is less safe than it should be. ${margin}` }
    : { tone: present > 1 && clusterDisks > 0 ? "ok" : "warn", title, text: margin };
}

/** @param {string} erasure Such as "4+2". */
export function codeText(erasure) {
  const [data, parity] = erasure.split("+").map(Number);
  return `Erasure code ${erasure}: any ${data} of ${data + parity} shards rebuild it, so all of them count as ${parity + 1} copies.`;
}

/** Two stretches of one version as one. @param {Proof} before @param {Proof} next @returns {Proof} */
export function joinProofs(before, next) {
  const nodes = new Map(before.nodes.map((node) => [node.node, node]));
  for (const node of next.nodes) {
    const total = { ...node };
    for (const outcome of /** @type {const} */ (["proven", "wrong", "absent", "unanswered", "moved"]))
      total[outcome] += nodes.get(node.node)?.[outcome] ?? 0;
    nodes.set(node.node, total);
  }
  const fewest = [before.fewestCopies, next.fewestCopies].filter((value) => value !== null);
  const fewestCopies = fewest.length ? Math.min(...fewest) : null;
  return { ...next, ok: before.ok && next.ok, fewestCopies, nodes: [...nodes.values()] };
}

/** Only listed copies are challenged, so `ok` alone does not say that there are enough. @param {Proof} proof @param {number} wanted @returns {Verdict} */
export function proofVerdict({ ok, fewestCopies, nodes }, wanted) {
  if (fewestCopies === null)
    return { tone: "info", title: "Nothing to prove", text: "No disk has a part of this file." };
  const proven = sum(nodes, (node) => node.proven);
  const bad = sum(nodes, (node) => node.wrong + node.absent);
  const unanswered = sum(nodes, (node) => node.unanswered);
  const text = [
    `${count(proven)} of ${plural(proven + bad + unanswered, "stored piece")} passed.`,
    bad > 0 && `${count(bad)} damaged or missing: reported for repair.`,
    unanswered > 0 && `${count(unanswered)} got no answer, and may still be good.`,
    fewestCopies > 0
      ? `Every part of the file has at least ${copies(fewestCopies, wanted)} proved.`
      : "For a part of the file, too few passed to read it.",
  ]
    .filter(Boolean)
    .join(" ");
  if (fewestCopies === 0) return { tone: "bad", title: "Not proved", text };
  if (bad > 0) return { tone: "bad", title: "Damage found", text };
  if (!ok) return { tone: "warn", title: "Partly proved", text };
  if (fewestCopies < wanted) return { tone: "warn", title: "Proved, but with too few copies", text };
  return { tone: "ok", title: "Proved", text };
}
