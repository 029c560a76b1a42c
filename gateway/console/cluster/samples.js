// The last minutes of the cluster's status, as this tab has seen them. Rates come from their differences.
import { call } from "../lib/api.js";
import { duration } from "../lib/format.js";
import { html } from "../lib/html.js";

export const POLL_MS = 2000;
const KEPT_MS = 5 * 60_000;
const RATE_SAMPLES = 10;

/** @typedef {{time: number, repair: number, rebalancing: number, conversion: number}} Sample */

/** @type {Sample[]} */
let samples = [];

export async function loadStatus() {
  const [status, balance] = await Promise.all([call("ClusterStatus", {}), call("GetBalance", {})]);
  const time = Date.now();
  samples = samples.filter((sample) => sample.time > time - KEPT_MS);
  const rebalancing = balance.state === "BALANCE_STATE_BALANCED" ? 0 : Number(balance.bytesToMove);
  samples.push({ time, repair: Number(status.deficits), rebalancing, conversion: Number(status.chunksToRecode) });
  return { status, balance };
}

/** Empty unless the backlog shrinks. @param {keyof Sample} name */
export function timeLeft(name) {
  const [first, last] = [samples.slice(-RATE_SAMPLES)[0], samples[samples.length - 1]];
  const rate = (first[name] - last[name]) / (last.time - first.time);
  return rate > 0 && last[name] ? `, about ${duration(last[name] / rate)} left` : "";
}

/** @param {keyof Sample} name */
export function sparkline(name) {
  const [first, last] = [samples[0], samples[samples.length - 1]];
  const top = Math.max(1, ...samples.map((sample) => sample[name]));
  /** @param {Sample} sample */
  const y = (sample) => 30 - (28 * sample[name]) / top;
  const points = samples.map(
    (sample) => `${(100 * (sample.time - first.time)) / (last.time - first.time || 1)},${y(sample)}`,
  );
  const line = `${points.join(" ")} 100,${y(last)}`;
  return html`
    <svg class="sparkline ${samples.some((sample) => sample[name]) ? "" : "flat"}"
      viewBox="0 0 100 32" preserveAspectRatio="none" role="img" aria-label="Recent backlog of ${name}">
      <polygon points="0,32 ${line} 100,32" /><polyline points=${line} />
    </svg>`;
}
