// One chart, drawn by uPlot. Its legend has each line's peak, or the values under the pointer.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { html } from "../lib/html.js";
import uPlot from "../vendor/uplot.js";
import { clockTime, isolated, peakOf, summary } from "./series.js";

/** @import { Metric, Point, Series } from "./series.js" */

const POWERS_OF_TWO = Array.from({ length: 60 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();

/** @param {Metric} metric @param {HTMLElement} box @param {(index: number | null) => void} point @returns {uPlot.Options} */
function plotOptions({ format, inBytes, isCount, lines }, box, point) {
  const font = "12px system-ui, sans-serif";
  // A canvas takes no CSS variables.
  const text = () => getComputedStyle(box).color;
  const grid = { stroke: () => getComputedStyle(box).borderTopColor, width: 1 };
  const axis = { font, stroke: text, ticks: { show: false }, gap: 6 };
  /** @param {unknown} _ @param {number} index @returns {uPlot.Series} */
  const line = (_, index) => {
    const stroke = () => {
      const swatch = box.parentElement?.querySelectorAll(".chart-legend i")[index];
      return getComputedStyle(swatch ?? box).color;
    };
    /** @param {uPlot} plot */
    const filter = (plot) => isolated(/** @type {Point[]} */ (plot.data[index + 1]));
    // The first line has an area, so that the two differ in more than their color.
    const fill = index ? undefined : () => stroke().replace(/^rgb\((.*)\)$/, "rgba($1, 0.16)");
    return { stroke, fill, width: 1.5, points: { show: false, filter, size: 5, fill: stroke } };
  };
  return {
    width: box.clientWidth,
    height: box.clientHeight,
    ms: 1,
    pxAlign: false,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1 || 1, inBytes ? 4 : 0)] } },
    axes: [
      { ...axis, size: 28, gap: 10, space: 64, grid: { show: false }, values: (_, times) => times.map(clockTime) },
      {
        ...axis,
        size: 80,
        space: 26,
        grid,
        values: (_, ticks) => ticks.map(format),
        ...(inBytes && { incrs: POWERS_OF_TWO }),
        ...(isCount && { incrs: WHOLE_STEPS }),
      },
    ],
    series: [{}, ...lines.map(line)],
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
  };
}

/** @param {{metric: Metric, series: Series}} props */
export function Chart({ metric, series }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const [pointed, point] = useState(/** @type {number | null} */ (null));
  useLayoutEffect(() => {
    const box = /** @type {HTMLElement} */ (element.current);
    const plot = new uPlot(
      plotOptions(metric, box, point),
      [series.times, ...series.lines.map(({ points }) => points)],
      box,
    );
    const resizes = new ResizeObserver(() => plot.setSize({ width: box.clientWidth, height: box.clientHeight }));
    resizes.observe(box);
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.onchange = () => plot.redraw();
    return () => {
      scheme.onchange = null;
      resizes.disconnect();
      plot.destroy();
      point(null);
    };
  }, [metric, series]);
  const time = pointed === null ? undefined : series.times[pointed];
  const legend = series.lines.map(({ label, points }) => {
    const value = time ? points[Number(pointed)] : peakOf(points);
    return html`<li><i />${label} <strong>${value === null ? "no data" : metric.format(value)}</strong></li>`;
  });
  return html`
    <section class="card chart" data-metric=${metric.title} aria-label=${metric.title}>
      <div class="row spread"><h3>${metric.title}</h3><small aria-hidden="true">${time ? clockTime(time) : "Peak"}</small></div>
      <ul class="chart-legend" aria-hidden="true">${legend}</ul>
      <div class="chart-plot" ref=${element} role="img" aria-label=${summary(metric, series)} />
    </section>`;
}
