// A search by name, which the server does in steps. It pauses by itself, so that a forgotten tab does not scan a whole bucket.
import { call } from "../../lib/api.js";
import { bucketOf, keyOf } from "../../lib/route.js";
import { Store } from "../../lib/state.js";
import { entriesOf } from "../listing.js";

/** @import { Entry } from "../listing.js" */
/**
 * @typedef {object} Progress
 * @property {"running" | "paused" | "finished" | "full"} state
 * @property {Entry[]} entries
 * @property {number} searched
 * @property {boolean} [isStale] Files have changed since it began.
 * @property {unknown} [error] Why it has paused.
 */

export const MAX_RESULTS = 10_000;
/** Until it pauses. A call searches about 20,000 files. */
const ROUND_CALLS = 50;
const ROUND_RESULTS = 1000;

export class Finder {
  progress = new Store(/** @type {Progress} */ ({ state: "running", entries: [], searched: 0 }));
  #cursor = "";
  #position = "";
  #calls = 0;
  #round = new AbortController();

  /** @param {string} path @param {string} text */
  constructor(path, text) {
    this.request = { bucket: bucketOf(path), prefix: keyOf(path), text };
  }

  /** @param {Partial<Progress>} change */
  #update(change) {
    this.progress.set({ ...this.progress.value, ...change });
  }

  stop() {
    this.#round.abort();
    this.#update({ state: "paused" });
  }

  /** What was found stays on the screen until the first response. */
  restart() {
    [this.#cursor, this.#position, this.#calls] = ["", "", 0];
    return this.resume();
  }

  async resume() {
    this.#round.abort();
    this.#round = new AbortController();
    const { signal } = this.#round;
    this.#update({ state: "running", error: undefined, ...(!this.#cursor && { isStale: false }) });
    try {
      for (let [calls, found] = [0, 0]; calls < ROUND_CALLS && found < ROUND_RESULTS; calls++) {
        const page = await call("FindNames", { ...this.request, cursor: this.#cursor });
        if (signal.aborted) return;
        const before = this.#cursor ? this.progress.value : { entries: [], searched: 0 };
        const entries = [...before.entries, ...entriesOf(this.request.bucket, page.entries)];
        this.#cursor = page.nextCursor;
        this.#position ||= page.position;
        this.#calls++;
        found += page.entries.length;
        const state = !page.nextCursor ? "finished" : entries.length >= MAX_RESULTS ? "full" : "running";
        this.#update({ state, entries, searched: before.searched + page.searched });
        if (state !== "running") return;
      }
      this.stop();
    } catch (error) {
      if (!signal.aborted) this.#update({ state: "paused", error });
    }
  }

  /** After something may have changed. A search of one step is repeated, and a longer one only says so. */
  async review() {
    const { state, isStale } = this.progress.value;
    if (!this.#position || isStale) return;
    if (state === "finished" && this.#calls === 1) return this.restart();
    const { bucket, prefix } = this.request;
    const { changes } = await call("ListChanges", { bucket, prefix, after: this.#position, limit: 1 });
    if (changes.length) this.#update({ isStale: true });
  }
}
