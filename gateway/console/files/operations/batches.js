// Turns the next items of a plan into a batch of steps. It reads, and changes no file.
import { bucketOf, nameOf, parentOf } from "../../lib/route.js";
import { sharedFolders } from "./links.js";
import { exists, firstPage, hasFiles, list, liveFile } from "./lookup.js";
import { freePath } from "./names.js";
import { foldersOf, isLater, isMarker, transfer } from "./plan.js";

/** @import { Chain, Item, Problem, Tree } from "./plan.js" */

/** Stop takes effect between two batches, and a reload leaves at most one in doubt. */
export const BATCH_FILES = 50;
const MAX_COUNTING_CALLS = 20;

/** Where a plan goes on. `cursor` and the `files` done are in the item `at`, and absent until that has begun. @typedef {{at: number, cursor?: string, files?: number}} Position */

/**
 * @typedef {object} Batch
 * @property {Chain[]} chains
 * @property {Problem[]} problems
 * @property {Position} next
 * @property {{path: string, user: string}[] | null} [atRisk] Links that it may break. Null: unknown.
 * @property {string} [leaves] The folder out of which these files go.
 */

/** @param {Item[]} items @param {number} at @returns {Batch} */
export function fileBatch(items, at) {
  const chains = [];
  for (const item of items.slice(at, at + BATCH_FILES)) {
    if (!("steps" in item)) break;
    chains.push(structuredClone(item.steps));
  }
  return { chains, problems: [], next: { at: at + chains.length } };
}

/** @param {Tree} item */
const mayBeAtomic = ({ tree, from, to = from }) =>
  tree === "move" && bucketOf(from) === bucketOf(to) && !from.startsWith(to);

/** @param {Tree} item @param {Position} position @returns {Promise<Batch>} */
export async function treeBatch(item, { at, cursor }) {
  const { from, to = from } = item;
  const leaves = item.tree === "copy" ? undefined : from;
  if (cursor === undefined && mayBeAtomic(item)) {
    const isMerge = item.onTaken && (await hasFiles(to));
    if (!isMerge) return { chains: [[await folderStep(item, "")]], problems: [], next: { at: at + 1 }, leaves };
    const chains = await sharedSubfolders(item);
    if (chains.length) return { chains, problems: [], next: { at, cursor: "" } };
  }
  const { entries, nextCursor } = await list(from, { cursor, limit: BATCH_FILES });
  const files = entries.flatMap(({ file }) => file ?? []);
  const reserved = new Set(files.map(({ path }) => to + path.slice(from.length)));
  const planned = await Promise.all(files.map((file) => planFile(item, file, reserved)));
  return {
    chains: planned.filter((one) => Array.isArray(one)).filter((chain) => chain.length),
    problems: planned.flatMap((one) => (Array.isArray(one) ? [] : one)),
    next: nextCursor ? { at, cursor: nextCursor } : { at: at + 1 },
    leaves,
  };
}

/** @param {Tree} item @param {string} name Of a subfolder, or empty. @returns {Promise<import("./plan.js").Step>} */
async function folderStep({ from: top, to = top, endsLinks }, name) {
  const from = top + name;
  const file = (await firstPage(from)).entries[0]?.file;
  const witness = file && { key: file.path.slice(from.length), version: file.version, size: file.size };
  return { action: "folder", from, to: to + name, witness, endsLinks };
}

/**
 * Links and grants follow only the rename of a folder. So a merge renames the outermost subfolders whose new names are free, if they
 * are shared or hold a shared folder. That keeps the shares which a stopped move has not reached.
 * @param {Tree} item @returns {Promise<Chain[]>}
 */
async function sharedSubfolders(item) {
  const { from, to = from } = item;
  const names = new Set((await sharedFolders(from)).flatMap((path) => foldersOf(path.slice(from.length))));
  /** @type {Chain[]} */
  const chains = [];
  for (const name of [...names].sort()) {
    const outer = chains.at(-1)?.[0].from;
    if ((outer && (from + name).startsWith(outer)) || (to + name).startsWith(from) || (await hasFiles(to + name)))
      continue;
    const step = await folderStep(item, name);
    if (step.witness) chains.push([step]);
  }
  return chains;
}

/** @param {Tree} item @param {dfs.FileInfo} file @param {Set<string>} reserved @returns {Promise<Chain | Problem>} */
async function planFile({ tree, from, to: folder, onTaken, agreed, isFinal }, file, reserved) {
  const { path, version, size } = file;
  const source = { from: path, version, size };
  /** @param {dfs.FileInfo} victim */
  const mayGo = (victim) => agreed && !isLater(victim, agreed);
  if (tree === "delete") {
    if (mayGo(file)) return [{ ...source, action: "delete", isFinal }];
    return { path, why: "It was put there after you chose to delete, and was left alone." };
  }
  const to = folder + path.slice(from.length);
  // Moving a/a up puts a/a/a/f at a/a/f, where a later page of the listing would find and move it again.
  if (to.startsWith(from)) return { path, why: "Its new name is in the folder that it comes from: rename that first." };
  const taken = onTaken && (await liveFile(to));
  if (!taken) return transfer(tree, { ...source, to });
  const replacing = { ...source, to, over: taken.version };
  if (isMarker(source) && taken.size === "0") return tree === "copy" ? [] : transfer(tree, replacing);
  if (onTaken === "skip") return { path, why: `${nameOf(parentOf(to))} has this name already.`, isWanted: true };
  if (onTaken === "replace") {
    if (mayGo(taken)) return transfer(tree, { ...replacing, isFinal });
    return { path, why: `${to} was put there after you chose to replace, and was left alone.` };
  }
  const free = await freePath(to, (name) => reserved.has(name) || exists(name));
  return transfer(tree, { ...source, to: free });
}

/** Those that are left. 0 if that is unknown, or would take long. @param {Item[]} items @param {Position} position */
export async function countFiles(items, { at, cursor = "" }) {
  let [total, calls] = [0, 0];
  for (const item of items.slice(at)) {
    if ("method" in item) return 0;
    if ("steps" in item) total++;
    if (!("tree" in item)) continue;
    do {
      if (++calls > MAX_COUNTING_CALLS) return 0;
      const page = await list(item.from, { cursor });
      total += page.entries.filter(({ file }) => file && !isMarker({ from: file.path, size: file.size })).length;
      cursor = page.nextCursor;
    } while (cursor);
  }
  return total;
}
