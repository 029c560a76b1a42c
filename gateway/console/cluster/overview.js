// The cluster at a glance: what needs attention, capacity, and the background work.
import { call } from "../lib/api.js";
import { bytes, plural, stateName, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { report } from "../ui/overlays.js";
import { button, meter, pageHeader, whenLoaded } from "../ui/widgets.js";
import { healthNotice } from "./findings.js";
import { loadStatus, POLL_MS, sparkline, timeLeft } from "./samples.js";
import { age, freeBytes, gatewayCard, memberCard, zoneCards } from "./servers.js";

/** @import { Children } from "../lib/html.js" */

/** @type {(title: string, figure: string, detail: string, chart?: Children) => Children} */
const tile = (title, figure, detail, chart) =>
  html`<section class="card tile" aria-label=${title}><h2>${title}</h2><strong>${figure}</strong><small>${detail}</small>${chart}</section>`;

/** @param {dfs.NodeInfo[]} nodes */
function scrubTile(nodes) {
  const passes = nodes.map((node) => Number(node.scrubbedUnixMs)).filter(Boolean);
  const detail = passes.length ? `Oldest full pass: ${age(Math.min(...passes))} ago` : "No full pass yet";
  return tile(
    "Scrub",
    `${passes.length} of ${plural(nodes.length, "node")}`,
    detail,
    meter("Nodes scrubbed", passes.length, nodes.length),
  );
}

/** @param {dfs.FailuresSurvived | undefined} survived */
function toleranceTile(survived) {
  if (!survived) return tile("Survives the loss of", "Unknown", "The chunks were not counted yet");
  const zones = survived.zones === undefined ? "" : ` or ${plural(survived.zones, "zone")}`;
  return tile(
    "Survives the loss of",
    plural(survived.machines, "machine"),
    `or ${plural(survived.disks, "disk")}${zones} or ${plural(survived.metadataServers, "metadata server")} at once`,
  );
}

/** @param {Awaited<ReturnType<typeof loadStatus>>} loaded @param {boolean} isStale */
function dashboard({ status, balance }, isStale) {
  const nodes = status.nodes.filter(({ state }) => state !== "NODE_STATE_REMOVED");
  const [used, free] = [sum(nodes, (node) => node.used), freeBytes(nodes)];
  const alive = nodes.filter(({ isAlive }) => isAlive).length;
  const reachable = status.members.filter((member) => member.reachable).length;
  const members = `and ${reachable} of ${plural(status.members.length, "metadata server")}`;
  const strip = nodes.map(({ nodeId, isAlive }) => html`<i class=${isAlive ? "ok" : "bad"} title=${nodeId} />`);
  /** @type {(title: string, name: "repair" | "conversion", chunks: string, busy: string, idle: string) => Children} */
  const backlog = (title, name, chunks, busy, idle) =>
    chunks === "0"
      ? tile(title, "Idle", idle, sparkline(name))
      : tile(title, plural(chunks, "chunk"), busy + timeLeft(name), sparkline(name));
  const toMove =
    balance.state === "BALANCE_STATE_BALANCED"
      ? "Nothing has to move"
      : `${bytes(balance.bytesToMove)} to move${timeLeft("rebalancing")}`;
  return html`
    ${!isStale && healthNotice(status.health)}
    <div class="tiles">
      ${tile("Capacity", `${bytes(free)} free`, `${bytes(used)} used`, meter("Capacity used", used, used + free))}
      ${toleranceTile(status.health?.failuresSurvived)}
      ${tile("Nodes up", `${alive} of ${nodes.length}`, members, html`<div class="node-strip">${strip}</div>`)}
      ${tile("Stored", plural(status.files, "file"), plural(status.chunks, "chunk"))}
      ${backlog("Repair", "repair", status.deficits, "to repair", "No chunk lacks a copy")}
      ${tile("Rebalancing", stateName(balance.state), toMove, sparkline("rebalancing"))}
      ${backlog("Conversion", "conversion", status.chunksToRecode, "to recode", `${plural(status.codedChunks, "chunk")} erasure-coded`)}
      ${scrubTile(nodes)}
    </div>
    ${zoneCards(nodes)}
    <div class="columns">${memberCard(status.members)}${gatewayCard(status.gateways)}</div>`;
}

export function Cluster() {
  const loaded = useLoad(loadStatus, [], POLL_MS);
  const { status, balance } = loaded.data ?? {};
  const paused = balance?.state === "BALANCE_STATE_PAUSED";
  const toggle = () => report(call("SetBalance", { paused: !paused }), `Rebalancing ${paused ? "resumed" : "paused"}`);
  return [
    pageHeader(
      "Cluster",
      status && `Led by ${status.leader} · feature level ${status.featureLevel}`,
      balance && button(`${paused ? "Resume" : "Pause"} rebalancing`, toggle),
    ),
    whenLoaded(loaded, (data) => dashboard(data, Boolean(loaded.error))),
  ];
}
