// Estimates when a queue of chunks will be empty, from the last statuses that this tab has seen.
import { duration } from "../lib/format.js";

const WINDOW_MS = 20_000;

/** @type {{time: number, status: dfs.ClusterStatusResponse}[]} */
let samples = [];

/** Empty unless the queue shrinks. @param {dfs.ClusterStatusResponse} status @param {"deficits" | "chunksToRecode"} queue */
export function timeLeft(status, queue) {
  const time = Date.now();
  if (samples.at(-1)?.status !== status)
    samples = [...samples.filter((sample) => sample.time > time - WINDOW_MS), { time, status }];
  const [first, left] = [samples[0], Number(status[queue])];
  const rate = (Number(first.status[queue]) - left) / (samples[samples.length - 1].time - first.time);
  return rate > 0 && left ? `, about ${duration(left / rate)} left` : "";
}
