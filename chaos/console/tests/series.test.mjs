// What the charts of the Cluster page make of the history. scripts/lint-console.sh runs these.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isolated, METRICS, seriesOf, summary } from "../../../gateway/console/cluster/series.js";

const MINUTE = 60_000;
const metric = (title) => METRICS.find((one) => one.title === title);
const at = (minute, gateways) => ({ unixMs: `${minute * MINUTE}`, gateways });
const lastMinutes = (title, samples, source = "gateways") =>
  seriesOf({ samples, stepMs: `${MINUTE}`, unixMs: `${15.5 * MINUTE}` }, 5 * MINUTE, metric(title), source);

const SAMPLES = [
  at(11, { requests: "120", coveredMs: "60000", p50Us: "1500" }),
  at(13, { requests: "0", coveredMs: "0" }),
  at(14, { requests: "0", coveredMs: "60000" }),
  at(15, { requests: "30", coveredMs: "10000", p50Us: "900" }),
];

test("a step without a report is a gap, and one without requests is zero", () => {
  assert.deepEqual(lastMinutes("Requests", SAMPLES).lines[0].points, [2, null, null, 0, 3]);
  assert.deepEqual(lastMinutes("Latency", SAMPLES).lines[0].points, [1.5, null, null, null, 0.9]);
  assert.deepEqual(lastMinutes("Requests", SAMPLES, "chunks").lines[0].points, Array(5).fill(null));
  assert.deepEqual(lastMinutes("Disk space", SAMPLES).lines[0].points, Array(5).fill(null));
});

test("a step that has just begun is left out", () => {
  assert.equal(lastMinutes("Requests", SAMPLES.slice(0, 3)).times.at(-1), 14 * MINUTE);
});

test("points without a neighbor are found", () => {
  assert.deepEqual(isolated([0, null, 0, 0, null, 3]), [0, 5]);
});

test("the summary has the peak and the gaps", () => {
  const text = summary(metric("Requests"), lastMinutes("Requests", SAMPLES));
  assert.match(text, /^Requests\. All: peak 3\/s at .*, last 3\/s at .*\. No data for 2 minutes\.$/);
  assert.match(summary(metric("Requests"), lastMinutes("Requests", [])), /All: no data/);
});
