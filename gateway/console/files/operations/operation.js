// The state of an operation, and the list of those that this tab knows.
import { plural } from "../../lib/format.js";
import { Store } from "../../lib/state.js";
import * as journal from "./journal.js";
import { isReversible } from "./plan.js";

/** @import { Chain, Plan, Problem } from "./plan.js" */
/** @import { Batch, Position } from "./batches.js" */

/** For work that has no steps. `dismiss` takes the operation out of the tray. @typedef {(dismiss: () => void) => unknown} OwnUndo */

/** Of files whose steps are kept for Undo. */
export const MAX_HISTORY = 20_000;

export const operations = new Store(/** @type {Operation[]} */ ([]));
export const redraw = () => operations.set(operations.value);
/** @param {Operation} operation */
export const hide = (operation) => operations.set(operations.value.filter((other) => other !== operation));

/** The tab that runs an operation holds this Web Lock. @param {string} id */
export const lockOf = (id) => `operation:${id}`;

export class Operation {
  /** @type {"running" | "stopping" | "halted" | "ended"} */
  status = "halted";
  /** Why it is halted. */
  reason = "The page was closed or reloaded before this was finished.";
  /** A quick one never shows in the tray. */
  isShown = true;
  isJournaled = true;
  isUndone = false;
  /** Some steps of `progress.batch` may have happened without a response. */
  isInDoubt = true;
  total = 0;
  /** Called at the end, if files have changed. The journal cannot keep it. @type {(() => Promise<OwnUndo>) | undefined} */
  prepareUndo;
  /** @type {OwnUndo | undefined} */
  ownUndo;
  /** The steps that were done. @type {Chain[]} */
  history = [];
  /** @type {Problem[]} */
  problems;
  progress = {
    position: /** @type {Position} */ ({ at: 0 }),
    /** It is in the journal before its first step begins. */
    batch: /** @type {Batch | null} */ (null),
    batches: 0,
    changes: 0,
    files: 0,
    /** Those of `files` that a restore to a moment has deleted. */
    newer: 0,
    /** The folder whose links and grants were ended last. */
    unshared: "",
    endedLinks: 0,
    endedGrants: 0,
    warnings: /** @type {string[]} */ ([]),
  };

  /** @param {string} user @param {string} id @param {Plan} plan */
  constructor(user, id, plan) {
    this.user = user;
    this.id = id;
    this.plan = plan;
    this.problems = [...(plan.problems ?? [])];
    this.progress.warnings.push(...(plan.warnings ?? []));
  }

  /** Null if it has ended. @param {string} user @param {string} id */
  static async load(user, id) {
    const records = await journal.read({ user, id });
    if (!records.length) return null;
    const [plan, progress] = records.splice(-2);
    const operation = Object.assign(new Operation(user, id, plan), { progress });
    operation.history = records.flatMap(({ chains }) => chains);
    operation.problems.push(...records.flatMap(({ problems }) => problems));
    return operation;
  }

  /** The work goes on without a journal, but not with one that is out of date. @param {[string | number, unknown][]} records */
  async save(...records) {
    if (!this.isJournaled) return;
    await journal.write(this, [...records, ["progress", this.progress]]).catch(() => {
      this.isJournaled = false;
      return this.forget();
    });
  }

  forget() {
    return journal.forget(this).catch(() => {});
  }

  /** Ends a batch. @param {Chain[]} done @param {Problem[]} problems @param {Position} position */
  commit(done, problems, position) {
    const { progress } = this;
    progress.changes += done.length;
    const chains = this.plan.undoVerb && progress.changes <= MAX_HISTORY ? done : [];
    this.history.push(...chains);
    this.problems.push(...problems);
    Object.assign(progress, { position, batch: null });
    return chains.length || problems.length ? this.save([progress.batches++, { chains, problems }]) : this.save();
  }

  get isActive() {
    return this.status === "running" || this.status === "stopping";
  }

  get isAtEnd() {
    return this.progress.position.at >= this.plan.items.length;
  }

  get canUndo() {
    const { batch, changes } = this.progress;
    if (this.ownUndo) return true;
    const chains = [...this.history, ...(batch?.chains ?? [])];
    return Boolean(this.plan.undoVerb) && changes <= MAX_HISTORY && chains.some(isReversible);
  }

  /** The result first, and then what else has happened. */
  get report() {
    const { files, newer, changes, endedLinks, endedGrants } = this.progress;
    const isWhole = this.isAtEnd && !this.problems.length;
    const counted = `${isWhole && changes && !files ? plural(changes, "folder") : plural(files - newer, "file")} ${this.plan.verb}`;
    const outcome = isWhole && this.plan.outcome;
    return [
      outcome,
      (!outcome || (changes > 1 && files > 0)) && counted,
      newer && `${plural(newer, "newer file")} deleted`,
      endedLinks && `${plural(endedLinks, "share link")} ended`,
      endedGrants && `access ended for ${plural(endedGrants, "person or group", "people or groups")}`,
    ].filter((part) => typeof part === "string");
  }

  get summary() {
    return this.report.join(", ");
  }
}
