// The cluster's status for the health mark and the views, so that they agree. A status that may be stale is withheld.
import { account, call, isAdmin } from "../lib/api.js";
import { Store, useLoad, useStore } from "../lib/state.js";

/** For a view that shows the status. */
export const VIEW_POLL_MS = 2000;
const TROUBLE_POLL_MS = 5000;
/** The gateway looks for a leader for 10 s before it reports an outage. Figures do not stay for all that time. */
const LATE_MS = 6000;
/** A hidden tab does not poll. */
const EXPIRY_MS = 20_000;

/**
 * @typedef {object} Reading
 * @property {dfs.ClusterStatusResponse} [status] Only while it is current, and only for administrators.
 * @property {"outage" | "offline" | "failed" | "late"} [trouble] Why there is none. Absent before the first response.
 * @property {unknown} [error]
 * @property {{unixMs: number, members: dfs.Member[]}} [answered] The last success. Its members are those to start in an outage.
 */

const reading = new Store(/** @type {Reading} */ ({}));
let [askedUnixMs, isAsking] = [0, false];

account.listeners.add(() => {
  if (account.value) return;
  askedUnixMs = 0;
  reading.set({});
});

function withhold() {
  const { trouble, answered } = reading.value;
  if (!trouble) reading.set({ trouble: "late", answered });
}

/** @param {unknown} error */
function troubleOf(error) {
  const cause = error instanceof Error && error.cause;
  return cause === "metadata_unavailable" ? "outage" : cause === "gateway_unreachable" ? "offline" : "failed";
}

/** Every change of a file reloads the views, so calls are spaced. @param {number} spacingMs */
async function refresh(spacingMs) {
  if (isAsking || Math.abs(Date.now() - askedUnixMs) < spacingMs) return;
  [askedUnixMs, isAsking] = [Date.now(), true];
  const timer = setTimeout(withhold, LATE_MS);
  try {
    // Other users learn only whether the cluster answers.
    const status = await (isAdmin() ? call("ClusterStatus", {}) : call("WhoAmI", {}).then(() => undefined));
    reading.set({ status, answered: { unixMs: Date.now(), members: status?.members ?? [] } });
  } catch (error) {
    reading.set({ trouble: troubleOf(error), error, answered: reading.value.answered });
  }
  clearTimeout(timer);
  isAsking = false;
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden || !account.value || Date.now() - askedUnixMs < EXPIRY_MS) return;
  withhold();
  refresh(0);
});

/** @param {number} pollMs */
export function useReading(pollMs) {
  const current = useStore(reading);
  const everyMs = current.trouble ? Math.min(pollMs, TROUBLE_POLL_MS) : pollMs;
  useLoad(() => refresh(everyMs / 3), [], everyMs);
  return current;
}

/** The data of a load, unless its last reload has failed. @type {<T>(loaded: import("../lib/state.js").Loaded<T>) => T | undefined} */
export const ifCurrent = ({ data, error }) => (error ? undefined : data);
