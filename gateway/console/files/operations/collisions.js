// Finds the names that a move or a copy would take in a folder, asks what to do about each, and returns the items of a plan.
import { ignoring } from "../../lib/api.js";
import { bucketOf, nameOf } from "../../lib/route.js";
import { entriesOf, entryOf } from "../listing.js";
import { askCollision } from "./collision-dialog.js";
import { exists, hasFiles, list, liveFile, momentIn } from "./lookup.js";
import { folded, freePath } from "./names.js";
import { transfer } from "./plan.js";

/** @import { Entry } from "../listing.js" */
/** @import { Answer, Collision } from "./collision-dialog.js" */
/** @import { Terms } from "./lookup.js" */
/** @import { Item, Problem } from "./plan.js" */

/** In a larger folder only exact names are found. */
const MAX_LISTING_CALLS = 10;

/** The entries of a folder, by the names that people would confuse. */
export class Neighbors {
  /** @type {Map<string, Entry[]>} */
  #byName = new Map();
  isComplete = false;

  /** @param {string} folder */
  static async of(folder) {
    const neighbors = new Neighbors();
    for (let calls = 0, cursor = ""; calls < MAX_LISTING_CALLS && !neighbors.isComplete; calls++) {
      const page = await list(folder, { delimiter: "/", cursor }).catch(ignoring("permission_denied"));
      for (const entry of entriesOf(bucketOf(folder), page?.entries ?? []))
        if (entry.path !== folder) neighbors.add(entry);
      cursor = page?.nextCursor ?? "";
      neighbors.isComplete = !cursor;
    }
    return neighbors;
  }

  /** @param {Entry} entry */
  add(entry) {
    this.#byName.set(folded(entry.path), [...this.#like(entry.path), entry]);
  }

  /** @param {string} path */
  #like(path) {
    return this.#byName.get(folded(path)) ?? [];
  }

  /** The entry with this path, or else a similar one. @param {string} path @param {string} [except] */
  async find(path, except) {
    const like = this.#like(path).filter((entry) => entry.path !== except);
    const exact = like.find((entry) => entry.path === path);
    if (exact || this.isComplete) return exact ?? like[0];
    const found = await (path.endsWith("/") ? hasFiles(path) : liveFile(path));
    return found ? entryOf(path, found === true ? undefined : found) : like[0];
  }

  /** @param {string} path */
  freePath(path) {
    return freePath(path, (name) => this.#like(name).length > 0 || (!this.isComplete && exists(name)));
  }
}

/** @typedef {{entry: Entry, to: string}} Wanted */

/** By the index in `wanted`. @param {"move" | "copy"} verb @param {Wanted[]} wanted @param {Neighbors} neighbors */
async function findCollisions(verb, wanted, neighbors) {
  /** Entries of the selection, which must not replace each other. @type {Set<Entry>} */
  const arriving = new Set();
  /** @type {(Collision | undefined)[]} */
  const collisions = [];
  for (const { entry, to } of wanted) {
    const other = await neighbors.find(to, verb === "move" ? entry.path : undefined);
    // Similar names within the selection are no news to the user.
    if (!other || (arriving.has(other) && other.path !== to)) collisions.push(undefined);
    else {
      const canJoin = other.isFolder === entry.isFolder && !arriving.has(other) && other.path !== entry.path;
      collisions.push({ entry, to, other, kind: canJoin ? (entry.isFolder ? "folder" : "file") : "mixed" });
    }
    if (other?.path === to) continue;
    const arrival = entryOf(to, entry.info);
    arriving.add(arrival);
    neighbors.add(arrival);
  }
  return collisions;
}

/** Null if the user cancels. @param {(Collision | undefined)[]} collisions @param {Terms} terms */
async function askAll(collisions, terms) {
  /** @type {Map<string, Answer>} */
  const forAll = new Map();
  /** @type {(Answer | undefined)[]} */
  const answers = [];
  for (const [index, collision] of collisions.entries()) {
    if (!collision) continue;
    const { entry, other, kind } = collision;
    const more = () => collisions.slice(index + 1).filter((later) => later?.kind === kind).length;
    /** @type {Answer | null | undefined} */
    let answer = other.path === entry.path ? { choice: "both" } : forAll.get(kind);
    answer ??= await askCollision(collision, more(), terms);
    if (!answer) return null;
    if (answer.isForAll) forAll.set(kind, answer);
    answers[index] = answer;
  }
  return answers;
}

/**
 * Null if the user cancels. It changes nothing.
 * @param {"move" | "copy"} verb
 * @param {Wanted[]} wanted All `to` are in `folder`.
 * @param {string} folder
 * @param {Terms} terms Of the folder.
 */
export async function resolveCollisions(verb, wanted, folder, terms) {
  const neighbors = await Neighbors.of(folder);
  const collisions = await findCollisions(verb, wanted, neighbors);
  const agreed = collisions.some((one) => one?.kind === "folder") ? await momentIn(folder) : undefined;
  const answers = await askAll(collisions, terms);
  if (!answers) return null;
  /** @type {{items: Item[], problems: Problem[]}} */
  const { items, problems } = { items: [], problems: [] };
  /** @type {Set<string>} */
  const targets = new Set();
  for (const [index, { entry, to: plain }] of wanted.entries()) {
    const [other, answer, from] = [collisions[index]?.other, answers[index], entry.path];
    if (answer?.choice === "skip") {
      problems.push({ path: from, why: `${nameOf(folder)} has this name already.`, isWanted: true });
      continue;
    }
    // A second one would replace the first.
    const joined = answer?.choice === "join" && other && !targets.has(other.path) ? other : undefined;
    const needsNumber = !joined && other?.path === plain;
    const to = needsNumber ? await neighbors.freePath(plain) : (joined?.path ?? plain);
    if (needsNumber) neighbors.add(entryOf(to, entry.info));
    targets.add(to);
    const isFinal = joined && terms.isFinal;
    if (entry.info) {
      const { version, size } = entry.info;
      items.push({ steps: transfer(verb, { from, version, size, to, over: joined?.info?.version, isFinal }) });
    } else items.push({ tree: verb, from, to, onTaken: joined && answer?.onTaken, agreed, isFinal });
  }
  return { items, problems, targets: [...targets] };
}
