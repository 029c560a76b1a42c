// What the charts show of the history. A step without a measurement is null, never zero.
import { bytes, duration } from "../lib/format.js";

/** @typedef {"gateways" | "metadata" | "chunks"} Source */
/** @typedef {number | null} Point */
/** @typedef {(sample: dfs.HistorySample, source: Source) => Point} Measure */
/** @typedef {{title: string, format: (value: number) => string, inBytes?: boolean, isCount?: boolean, lines: [label: string, Measure][]}} Metric */
/** @typedef {{times: number[], stepMs: number, lines: {label: string, points: Point[]}[]}} Series */

const NUMBER = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
/** @param {number} unixMs */
export const clockTime = (unixMs) => CLOCK.format(unixMs);

/** @type {(field: "requests" | "bytesIn" | "bytesOut" | "serverErrors" | "clientErrors", perMs: number) => Measure} */
const rate = (field, perMs) => (sample, source) => {
  const coveredMs = Number(sample[source]?.coveredMs ?? 0);
  return coveredMs ? (Number(sample[source]?.[field]) * perMs) / coveredMs : null;
};

/** @type {(field: "p50Us" | "p99Us") => Measure} */
const latencyMs = (field) => (sample, source) => {
  const microseconds = sample[source]?.[field];
  return microseconds === undefined ? null : Number(microseconds) / 1000;
};

/** @type {(field: "used" | "free" | "deficits") => Measure} */
const level = (field) => (sample) => (sample.capacity ? Number(sample.capacity[field]) : null);

/** @type {Metric[]} */
export const METRICS = [
  {
    title: "Traffic",
    format: (value) => `${bytes(Math.round(value))}/s`,
    inBytes: true,
    lines: [
      ["In", rate("bytesIn", 1000)],
      ["Out", rate("bytesOut", 1000)],
    ],
  },
  { title: "Requests", format: (value) => `${NUMBER.format(value)}/s`, lines: [["All", rate("requests", 1000)]] },
  {
    title: "Latency",
    format: (ms) => (ms < 1000 ? `${NUMBER.format(ms)} ms` : `${NUMBER.format(ms / 1000)} s`),
    lines: [
      ["Median", latencyMs("p50Us")],
      ["99th percentile", latencyMs("p99Us")],
    ],
  },
  {
    title: "Errors",
    format: (value) => `${NUMBER.format(value)}/min`,
    lines: [
      ["Client", rate("clientErrors", 60_000)],
      ["Server", rate("serverErrors", 60_000)],
    ],
  },
  {
    title: "Disk space",
    format: (value) => bytes(Math.round(value)),
    inBytes: true,
    lines: [
      ["Used", level("used")],
      ["Free", level("free")],
    ],
  },
  {
    title: "Repair queue",
    isCount: true,
    format: (value) => NUMBER.format(value),
    lines: [["Chunks", level("deficits")]],
  },
];

/** One point for every step of the span. @type {(history: dfs.GetHistoryResponse, spanMs: number, metric: Metric, source: Source) => Series} */
export function seriesOf(history, spanMs, metric, source) {
  const stepMs = Number(history.stepMs);
  const samples = new Map(history.samples.map((sample) => [Number(sample.unixMs), sample]));
  const current = Math.floor(Number(history.unixMs) / stepMs) * stepMs;
  // A step that has just begun is no gap.
  const last = samples.has(current) ? current : current - stepMs;
  const length = Math.ceil(spanMs / stepMs);
  const times = Array.from({ length }, (_, index) => last - (length - 1 - index) * stepMs);
  const lines = metric.lines.map(([label, measure]) => {
    const points = times.map((time) => {
      const sample = samples.get(time);
      return sample ? measure(sample, source) : null;
    });
    return { label, points };
  });
  return { times, stepMs, lines };
}

/** @param {Point[]} points */
export function peakOf(points) {
  const known = points.filter((point) => point !== null);
  return known.length ? Math.max(...known) : null;
}

/** The indexes of the points that no line reaches. @param {Point[]} points */
export const isolated = (points) =>
  points.flatMap((point, index) =>
    point !== null && (points[index - 1] ?? points[index + 1] ?? null) === null ? [index] : [],
  );

/** The chart in words. @param {Metric} metric @param {Series} series */
export function summary({ title, format }, { times, stepMs, lines }) {
  const sentences = lines.map(({ label, points }) => {
    const peak = peakOf(points);
    if (peak === null) return `${label}: no data.`;
    /** @param {number} index */
    const at = (index) => `${format(Number(points[index]))} at ${clockTime(times[index])}`;
    return `${label}: peak ${at(points.indexOf(peak))}, last ${at(points.findLastIndex((point) => point !== null))}.`;
  });
  const gaps = times.filter((_, index) => lines.every(({ points }) => points[index] === null)).length;
  return [`${title}.`, ...sentences, ...(gaps ? [`No data for ${duration(gaps * stepMs)}.`] : [])].join(" ");
}
