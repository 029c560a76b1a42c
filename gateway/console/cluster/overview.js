// The cluster at a glance: what needs attention, its figures, and the last day.
import { h } from "preact";
import { html } from "../lib/html.js";
import { pageHeader, skeleton } from "../ui/widgets.js";
import { useBalance } from "./balance.js";
import { endedCard, healthCard, troubleNotice } from "./findings.js";
import { HistoryCharts } from "./history.js";
import { ifCurrent, useReading, VIEW_POLL_MS } from "./status.js";
import { tiles } from "./tiles.js";

/** @param {import("../lib/route.js").Route} route */
export function Cluster({ query }) {
  const reading = useReading(VIEW_POLL_MS);
  const balance = ifCurrent(useBalance());
  const { status, trouble, error } = reading;
  if (!status && !trouble) return [pageHeader("Cluster", ""), skeleton()];
  const obstacles = status?.health?.repair.filter(({ remedy }) => remedy) ?? [];
  return html`
    ${pageHeader("Cluster", status && `Led by ${status.leader}`)}
    ${status ? healthCard(status.health) : troubleNotice(reading)}
    ${tiles(status, balance, obstacles)}
    ${endedCard(status?.health)}
    ${!error && h(HistoryCharts, { query })}`;
}
