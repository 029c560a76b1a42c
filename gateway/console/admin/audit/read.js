// Reads the audit logs as one, newest first. The server reads a log forwards, so this goes back through each in windows.
import { call, hasCode } from "../../lib/api.js";

const FIRST_WINDOW = 200;
/** What the server looks at in one call. */
const MAX_WINDOW = 50_000;
/** By so much the records of a log can be out of order (metadata-core/src/audit/page.rs). */
const CLOCKS_APART_MS = 60_000;

/** `member` is "" for the log of changes. @typedef {dfs.AuditEntry & {member: string}} Found */
/** For each log, the number of the record before which to go on. @typedef {Record<string, number>} Cursor */
/** @typedef {{members: string[], filter: Partial<dfs.AuditFilter>}} Search */

class Log {
  /** Oldest first. @type {dfs.AuditEntry[]} */
  waiting = [];
  window = FIRST_WINDOW;
  /** The records from `floor` up to `before` were not looked at yet. */
  floor = 0;
  before = 0;

  /** @param {string} member @param {Search["filter"]} filter @param {AbortSignal} signal */
  constructor(member, filter, signal) {
    this.member = member;
    this.filter = filter;
    this.signal = signal;
  }

  /** @param {Search["filter"]} filter @param {number} next @param {number} before */
  async *pages(filter, next, before = Number.POSITIVE_INFINITY) {
    for (let place = "0"; next < before; ) {
      this.signal.throwIfAborted();
      const page = await call("ReadAudit", { member: this.member, filter, next: String(next), place });
      yield page.entries.filter(({ number }) => Number(number) < before);
      if (Number(page.next) <= next || Number(page.next) >= Number(page.end)) return;
      [next, place] = [Number(page.next), page.place];
    }
  }

  /** The number of the first record from this time on. @param {number} unixMs */
  async firstAt(unixMs) {
    for await (const [first] of this.pages({ fromUnixMs: String(unixMs) }, 0)) if (first) return Number(first.number);
    return Number.POSITIVE_INFINITY;
  }

  /** @param {number | undefined} before */
  async open(before) {
    const [from, to] = [Number(this.filter.fromUnixMs ?? 0), Number(this.filter.toUnixMs ?? 0)];
    this.floor = await this.firstAt(from);
    if (before === undefined) {
      const { end } = await call("ReadAudit", { member: this.member, last: "1" });
      before = to ? Math.min(Number(end), await this.firstAt(to + CLOCKS_APART_MS)) : Number(end);
    }
    this.before = before;
  }

  get needsMore() {
    return !this.waiting.length && this.before > this.floor;
  }

  get newestMs() {
    return Number(this.waiting.at(-1)?.record?.unixMs ?? -1);
  }

  async readWindow() {
    const start = Math.max(this.floor, this.before - this.window);
    const found = [];
    for await (const entries of this.pages(this.filter, start, this.before)) found.push(...entries);
    [this.waiting, this.before, this.window] = [found, start, Math.min(MAX_WINDOW, 4 * this.window)];
  }
}

/**
 * `older` is null if nothing is left. `missing` has the metadata servers that did not answer.
 * @param {Search} search
 * @param {{limit: number, maxWindows?: number, cursor?: Cursor, onProgress?: (found: number) => void}} bounds
 * @param {AbortSignal} signal
 */
export async function readAudit({ members, filter }, { limit, maxWindows, cursor = {}, onProgress }, signal) {
  const logs = new Set(members.map((member) => new Log(member, filter, signal)));
  const [entries, missing] = [/** @type {Found[]} */ ([]), /** @type {string[]} */ ([])];
  /** @param {Log} log @param {Promise<void>} work */
  const unlessDown = (log, work) =>
    work.catch((error) => {
      if (!log.member || !hasCode(error, "failed_precondition", "io")) throw error;
      missing.push(log.member);
      logs.delete(log);
    });
  for (const log of logs) await unlessDown(log, log.open(new Map(Object.entries(cursor)).get(log.member)));
  for (let windows = 0; ; ) {
    // Which record is the newest is only known when each log has one at hand.
    const behind = [...logs].find((log) => log.needsMore);
    if (behind) {
      if (windows++ === maxWindows) break;
      await unlessDown(behind, behind.readWindow());
      onProgress?.(entries.length);
      continue;
    }
    const newest = [...logs].reduce((one, other) => (other.newestMs > one.newestMs ? other : one));
    const entry = entries.length < limit && newest.waiting.pop();
    if (!entry) break;
    entries.push({ ...entry, member: newest.member });
  }
  const places = [...logs].map(({ member, waiting, before }) => [
    member,
    waiting.length ? Number(waiting.at(-1)?.number) + 1 : before,
  ]);
  const hasMore = [...logs].some((log) => log.waiting.length || log.needsMore);
  /** @type {Cursor | null} */
  const older = hasMore ? { ...cursor, ...Object.fromEntries(places) } : null;
  return { entries, older, missing };
}
