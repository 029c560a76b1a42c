// What an operation does, as JSON that the journal can keep, and the plan that undoes it. This file is pure.

/**
 * One change. The server refuses to replace, move or delete a file that lacks the version named here, so repeating it is harmless.
 * @typedef {object} Step
 * @property {"rename" | "copy" | "delete" | "purge" | "restore" | "folder"} action `folder` is the cluster's rename of a folder.
 * @property {string} from
 * @property {string} [version] Of `from`.
 * @property {string} [size]
 * @property {string} [to]
 * @property {string} [over] The version that `to` has before. Absent: the name is free.
 * @property {{path: string, version?: string}} [needs] A file that must still have this version, or else the one that the step
 *   before has made. Mostly this step removes its only other copy.
 * @property {{key: string, version: string, size: string}} [witness] A file in a `folder`. It shows later whether that has moved.
 * @property {boolean} [isPaged] A `folder` that is too large for one step.
 * @property {string} [moveId] Once a `folder` has begun to move in pages.
 * @property {boolean} [isFinal] The user cannot get back what it deletes or replaces.
 * @property {string} [made] Once it is done: the version that it has made.
 * @property {boolean} [endsLinks] Of a `folder`: its links do not follow.
 * @property {boolean} [wasLinked] Of a `folder`: its new name had links before. Undo must not take those to the old name.
 * @property {dfs.EndedShares} [ended] Once it is done: the links and grants that have ended with it.
 * @property {string[]} [keys] Once a `folder` is done: its files. They are only counted.
 */

/** Steps for one file. Each runs only if the one before it has succeeded. @typedef {Step[]} Chain */

/** @typedef {"both" | "replace" | "skip"} OnTaken */

/** In the cluster's log. @typedef {{position: string}} Moment */

/**
 * All files below a folder, as they are when their turn comes.
 * @typedef {object} Tree
 * @property {"move" | "copy" | "delete"} tree
 * @property {string} from
 * @property {string} [to]
 * @property {OnTaken} [onTaken] Present in a merge.
 * @property {Moment} [agreed] When the user was asked. What has come later is neither deleted nor replaced.
 * @property {boolean} [isFinal]
 * @property {boolean} [endsLinks]
 */

/**
 * `expected`: the files that the user was promised.
 * @typedef {{method: "RestorePath", request: dfs.Methods["RestorePath"][0], expected?: number}
 *   | {method: "PurgeTrash", request: dfs.Methods["PurgeTrash"][0]}} Paged
 */

/** `vacated` ends the links and grants of a folder if no file is left in it. @typedef {{steps: Chain} | Tree | Paged | {vacated: string}} Item */

/** A file that was skipped or has failed. `isWanted`: the user has chosen to skip it. @typedef {{path: string, why: string, isWanted?: boolean}} Problem */

/**
 * @typedef {object} Plan
 * @property {string} title As in "Moving Photos".
 * @property {string} verb As in "3 files moved".
 * @property {Item[]} items
 * @property {string} [outcome] What to say at the end, in place of the number of files.
 * @property {number} [total] Of files. Otherwise they are counted.
 * @property {string} [undoVerb] Present if its steps can be undone.
 * @property {Problem[]} [problems] Those that are known beforehand.
 * @property {string[]} [warnings]
 */

/** An empty file with a folder's own name keeps that folder in existence. @param {{from: string, size?: string}} file */
export const isMarker = ({ from, size = "0" }) => from.endsWith("/") && size === "0";

/** A renamed file can keep its version. @type {(file: dfs.FileInfo, moment: Moment) => boolean} */
export const isLater = ({ version, arrivedPosition = "0" }, { position }) =>
  BigInt(version) > BigInt(position) || BigInt(arrivedPosition) > BigInt(position);

/** @param {Item} item */
export function pathOf(item) {
  if ("steps" in item) return item.steps[0].from;
  if ("method" in item) return item.request.path;
  return "tree" in item ? item.from : item.vacated;
}

/** A rename stays in its bucket. @type {(verb: "move" | "copy", step: Omit<Step, "action"> & {to: string}) => Chain} */
export function transfer(verb, step) {
  const { from, version, size, to } = step;
  if (verb === "copy") return [{ ...step, action: "copy" }];
  if (from.split("/")[1] === to.split("/")[1]) return [{ ...step, action: "rename" }];
  return [
    // The server would also copy a version that is no longer current.
    { ...step, action: "copy", needs: { path: from, version } },
    { action: "delete", from, version, size, needs: { path: to } },
  ];
}

/** @param {Chain} chain Only the steps that were done. @returns {Item} */
function inverse([{ action, from, version, size, to = from, over, made, wasLinked }, second]) {
  if (action === "folder")
    return { tree: "move", from: to, to: from, onTaken: "skip", ...(wasLinked && { endsLinks: true }) };
  if (action === "delete") return { steps: [{ action: "copy", from, version, size, to: from }] };
  const hasLeft = action === "rename" || Boolean(second);
  const back = { from: to, version: made, size, to: from };
  const needs = hasLeft ? { path: from } : { path: from, version };
  if (!over && hasLeft) return { steps: transfer("move", back) };
  if (!over) return { steps: [{ action: "delete", from: to, version: made, size, needs }] };
  if (isMarker({ from, size })) return { steps: transfer("copy", back) };
  // A rename could take the replaced version along.
  /** @type {Step} */
  const replaced = { action: "copy", from: to, version: over, to, over: made, needs };
  return { steps: [...(hasLeft ? transfer("copy", back) : []), replaced] };
}

/** @param {Chain} chain */
export const isReversible = ([first]) => !first.isFinal;

/** @param {string} path */
export const foldersOf = (path) => [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1));

/** @param {Plan} plan @param {Chain[]} history @param {string[]} warnings @returns {Plan} */
export function undoPlan(plan, history, warnings) {
  const items = history.filter(isReversible).map(inverse).reverse();
  const filled = new Set(history.flatMap(([{ action, to }]) => (to && action !== "folder" ? foldersOf(to) : [])));
  for (const item of plan.items) {
    if ("tree" in item && item.to && !item.onTaken && filled.has(item.to)) items.push({ vacated: item.to });
  }
  const problems = history
    .filter((chain) => !isReversible(chain))
    .map(([{ from, to }]) => ({
      path: to ?? from,
      why: to ? "It stays, because the file that it has replaced cannot be brought back." : "It cannot be restored.",
    }));
  return { title: `Undoing: ${plan.title}`, verb: plan.undoVerb ?? "undone", items, problems, warnings };
}
