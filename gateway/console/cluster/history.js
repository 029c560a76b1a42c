// The charts of the last hour or day. The URL says which, and for which servers.
import { h } from "preact";
import { useMemo } from "preact/hooks";
import { call } from "../lib/api.js";
import { DAY_MS } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href, replaceRoute } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { lazy } from "../ui/lazy.js";
import { whenLoaded } from "../ui/widgets.js";
import { METRICS, seriesOf } from "./series.js";

/** The history has a sample a minute, and each read of it leaves an audit record. */
const POLL_MS = 60_000;
const SPANS = {
  hour: { label: "Last hour", spanMs: 3_600_000, stepMs: 60_000 },
  day: { label: "Last day", spanMs: DAY_MS, stepMs: 300_000 },
};
const SOURCES = {
  gateways: { label: "Gateways", about: "Requests through S3, the console and links." },
  metadata: { label: "Metadata servers", about: "Calls about buckets and files, from all clients." },
  chunks: { label: "Chunk servers", about: "Reads and writes of chunks. Each copy counts." },
};

const Chart = lazy(async () => (await import("./chart.js")).Chart);

/** @param {{query: Record<string, string>}} props */
export function HistoryCharts({ query }) {
  const span = query.span === "day" ? "day" : "hour";
  const source = query.source === "metadata" || query.source === "chunks" ? query.source : "gateways";
  const { spanMs, stepMs } = SPANS[span];
  const loaded = useLoad(() => call("GetHistory", { spanMs: `${spanMs}`, stepMs: `${stepMs}` }), [span], POLL_MS);
  const history = loaded.data;
  const data = useMemo(
    () => history && METRICS.map((metric) => ({ metric, series: seriesOf(history, spanMs, metric, source) })),
    [history, spanMs, source],
  );
  /** @param {string} label @param {"span" | "source"} name @param {Record<string, {label: string}>} choices */
  const chooser = (label, name, choices) => {
    /** @param {{currentTarget: HTMLSelectElement}} event */
    const choose = (event) => replaceRoute(href("cluster", "", { span, source, [name]: event.currentTarget.value }));
    return html`
      <select aria-label=${label} value=${{ span, source }[name]} onChange=${choose}>
        ${Object.entries(choices).map(([value, choice]) => html`<option value=${value}>${choice.label}</option>`)}
      </select>`;
  };
  return html`
    <section class="stack cluster-history" aria-label="History">
      <div class="row spread">
        <div><h2>History</h2><small>${SOURCES[source].about}</small></div>
        <div class="row">${chooser("Servers", "source", SOURCES)}${chooser("Period", "span", SPANS)}</div>
      </div>
      ${whenLoaded({ ...loaded, data }, (charts) => html`<div class="charts">${charts.map((chart) => h(Chart, chart))}</div>`)}
    </section>`;
}
