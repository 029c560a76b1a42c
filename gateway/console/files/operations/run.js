// Runs operations. They belong to no view or dialog, and one that is unfinished can be finished or undone in any tab.
import { account } from "../../lib/api.js";
import { count, errorText, plural } from "../../lib/format.js";
import { tryLock, withLock } from "../../lib/locks.js";
import { reloadViews, sleep } from "../../lib/state.js";
import { toast, undoToast } from "../../ui/overlays.js";
import { advance, settle } from "./advance.js";
import { acceptsReaders } from "./audience.js";
import { countFiles } from "./batches.js";
import { newId } from "./journal.js";
import { isTransient } from "./lookup.js";
import { hide, lockOf, Operation, operations, redraw } from "./operation.js";
import { undoPlan } from "./plan.js";

/** @import { Plan, Problem } from "./plan.js" */
/** @typedef {{done: number, problems: Problem[], isComplete: boolean}} Outcome */

const MAX_OPERATIONS = 20;
const MAX_PROBLEMS = 10_000;
const MAX_TRIES = 5;
const SHOW_AFTER_MS = 400;
/** The user may have turned to something else, and would miss a toast. */
const LONG_MS = 3000;

addEventListener("beforeunload", (event) => {
  if (operations.value.some(({ isActive }) => isActive)) event.preventDefault();
});

/**
 * It reports by itself, and resolves when the work has ended or halted.
 * @param {Plan} plan @param {Operation["prepareUndo"]} [prepareUndo] @returns {Promise<Outcome>}
 */
export async function runOperation(plan, prepareUndo) {
  const user = account.value?.principalId ?? "";
  if (operations.value.filter((one) => one.user === user && one.status !== "ended").length >= MAX_OPERATIONS) {
    toast(`Too many operations are unfinished (limit ${MAX_OPERATIONS}): finish or dismiss one first.`, true);
    return { done: 0, problems: [], isComplete: false };
  }
  return begin(Object.assign(new Operation(user, newId(), plan), { prepareUndo }));
}

/** @param {Operation} operation @param {Operation} [replaced] */
async function begin(operation, replaced) {
  const dropped = operations.value.filter(({ status }) => status === "ended").slice(0, -MAX_OPERATIONS);
  const others = operations.value.filter((other) => other !== replaced && !dropped.includes(other));
  Object.assign(operation, { status: "running", isShown: Boolean(replaced && operations.value.includes(replaced)) });
  operations.set([...others, operation]);
  await withLock(lockOf(operation.id), async () => {
    await operation.save(["plan", operation.plan]);
    await replaced?.forget();
    await drive(operation);
  });
  const { progress, problems, isAtEnd } = operation;
  return { done: progress.files, problems, isComplete: isAtEnd && !problems.length };
}

/** The caller holds the lock. @param {Operation} operation */
async function drive(operation) {
  const [began, wasShown] = [performance.now(), operation.isShown];
  operation.status = "running";
  redraw();
  const timer = setTimeout(() => {
    operation.isShown = true;
    redraw();
    estimate(operation);
  }, SHOW_AFTER_MS);
  operation.reason = await work(operation).catch(errorText);
  clearTimeout(timer);
  const { problems, progress } = operation;
  const givesUp = !operation.isAtEnd && problems.length >= MAX_PROBLEMS;
  if (givesUp) progress.warnings.push(`It has ended early, after ${count(MAX_PROBLEMS)} skipped or failed files.`);
  if (operation.isAtEnd && progress.files) operation.ownUndo = await operation.prepareUndo?.().catch(() => undefined);
  operation.status = operation.isAtEnd || givesUp ? "ended" : "halted";
  if (operation.status === "ended") {
    await operation.forget();
    const isPlain = !problems.length && !progress.warnings.length;
    if (isPlain && !wasShown && performance.now() - began < LONG_MS) announce(operation);
  } else await operation.save();
  operation.isShown = true;
  redraw();
  reloadViews();
}

/** Returns why it has halted. @param {Operation} operation */
async function work(operation) {
  for (let tries = 1; !operation.isAtEnd && operation.problems.length < MAX_PROBLEMS; ) {
    if (operation.status === "stopping") return "You have stopped this.";
    if (account.value?.principalId !== operation.user) return "You were logged out before this was finished.";
    try {
      await advance(operation);
      tries = 1;
    } catch (error) {
      if (!isTransient(error) || tries === MAX_TRIES) throw error;
      await sleep(1000 * tries++);
    }
    redraw();
  }
  return "";
}

/** It counts beside the work, so the result can be off by a batch. @param {Operation} operation */
async function estimate(operation) {
  const { plan, progress } = operation;
  const { files, position } = progress;
  const left = plan.total ? 0 : await countFiles(plan.items, position).catch(() => 0);
  operation.total = plan.total ?? (left && files + left);
  redraw();
}

/** @param {Operation} operation */
function announce(operation) {
  hide(operation);
  if (operation.canUndo) undoToast(operation.summary, () => undo(operation));
  else toast(operation.summary);
}

/**
 * Another tab may have gone on with it, so this acts on what the journal says now.
 * @param {Operation} shown
 * @param {(operation: Operation) => Promise<unknown>} act
 */
function takeOver(shown, act) {
  return tryLock(lockOf(shown.id), async (isHeld) => {
    if (!isHeld) return void (shown.isActive || toast("Another tab is working on this."));
    const operation = shown.isJournaled ? await Operation.load(shown.user, shown.id) : shown;
    if (!operation) {
      hide(shown);
      return toast("This was dealt with in another tab.");
    }
    operation.prepareUndo = shown.prepareUndo;
    operations.set(operations.value.map((other) => (other === shown ? operation : other)));
    await act(operation);
  });
}

/** @param {Operation} operation */
export const finish = (operation) => takeOver(operation, drive);

/** Leaves the files as they are, but a folder that has lost files does not keep its links. @param {Operation} shown */
export const abandon = (shown) =>
  takeOver(shown, async (operation) => {
    const known = operation.progress.warnings.length;
    await settle(operation);
    await operation.forget();
    operation.status = "ended";
    if (operation.progress.warnings.length > known) redraw();
    else hide(operation);
  });

/** @param {Operation} shown */
export async function undo(shown) {
  /** @param {Operation} operation */
  const reverse = async (operation) => {
    // A second click can come while the first one waits for the server.
    if (operation.isUndone) return;
    await settle(operation);
    const { endedLinks, endedGrants } = operation.progress;
    const lost = [
      endedLinks && `the ${plural(endedLinks, "share link")} that had ended`,
      endedGrants && `the access of ${plural(endedGrants, "person or group", "people or groups")}`,
    ].filter(Boolean);
    const warnings = lost.length ? [`Undo cannot bring back ${lost.join(", or ")}. Share the folder again.`] : [];
    operation.isUndone = true;
    await begin(
      new Operation(operation.user, newId(), undoPlan(operation.plan, operation.history, warnings)),
      operation,
    );
  };
  if (shown.user !== account.value?.principalId) return;
  if (shown.ownUndo) return void (await shown.ownUndo(() => hide(shown)));
  // Some steps of the open batch may have been done.
  const { items } = undoPlan(shown.plan, [...shown.history, ...(shown.progress.batch?.chains ?? [])], []);
  if (!(await acceptsReaders(`Undo: ${shown.plan.title}`, "Undo", items))) return;
  await (shown.status === "ended" ? reverse(shown) : takeOver(shown, reverse));
}
