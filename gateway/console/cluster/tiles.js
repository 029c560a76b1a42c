// The cluster's figures. Without a current status each one says "Unknown".
import { bytes, capitalized, count, plural, stateName, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { icon } from "../ui/icons.js";
import { meter } from "../ui/widgets.js";
import { timeLeft } from "./backlog.js";
import { findingList } from "./findings.js";
import { age } from "./servers.js";
import { storableLines } from "./storable.js";

/** @import { Children } from "../lib/html.js" */
/** @typedef {dfs.ClusterStatusResponse} Status */

/** @type {(value: Children, detail: string, below?: Children) => Children} */
const figure = (value, detail, below) => html`<strong>${value}</strong><small>${detail}</small>${below}`;

/** @type {(value: string | number, unit: string) => Children} */
const withUnit = (value, unit) => html`${value} <span class="tile-unit">${unit}</span>`;

/** @param {Status} status */
const nodesOf = ({ nodes }) => nodes.filter(({ state }) => state !== "NODE_STATE_REMOVED");

/** Nodes on one file system share its free space. @param {dfs.NodeInfo[]} nodes */
function freeBytes(nodes) {
  const up = nodes.filter(({ state }) => state === "NODE_STATE_UP");
  const disks = [...Map.groupBy(up, (node) => node.fileSystem || node.nodeId).values()];
  return sum(disks, (sharing) => Math.max(...sharing.map((node) => Number(node.free ?? 0))));
}

/** @param {Status} status */
function capacity(status) {
  const [used, free] = [sum(nodesOf(status), (node) => node.used), freeBytes(status.nodes)];
  const detail = `${bytes(used)} used · ${plural(status.files, "file")}`;
  const lines = storableLines(status.health).map((line) => html`<small>${line}</small>`);
  return figure(withUnit(bytes(free), "free"), detail, html`${lines}${meter("Capacity used", used, used + free)}`);
}

/** @param {Status} status */
function servers(status) {
  const nodes = nodesOf(status);
  const alive = nodes.filter(({ isAlive }) => isAlive).length;
  const reachable = status.members.filter((member) => member.reachable && !Number(member.writeStalledMs)).length;
  const strip = nodes.map(({ nodeId, isAlive }) => html`<i class=${isAlive ? "ok" : "bad"} title=${nodeId} />`);
  return figure(
    withUnit(alive, `of ${nodes.length}`),
    `Metadata: ${reachable} of ${status.members.length} up`,
    html`<div class="node-strip" aria-hidden="true">${strip}</div>`,
  );
}

/** @param {Status} status */
function tolerance({ health }) {
  if (!health?.failuresSurvived) return figure("Unknown", "The chunks were not counted yet");
  const { disks, machines, zones, metadataServers } = health.failuresSurvived;
  const kinds = Object.entries({ disk: disks, machine: machines, zone: zones, "metadata server": metadataServers });
  const items = kinds.map(
    ([kind, number]) =>
      number !== undefined &&
      html`<li><strong class=${number ? undefined : "tile-warn"}>${withUnit(count(number), number === 1 ? kind : `${kind}s`)}</strong></li>`,
  );
  return html`<ul class="tolerance">${items}</ul><small>Of one kind at once, with every file still readable</small>`;
}

/** @param {Status} status */
function repair(status) {
  if (status.deficits === "0") return figure("Idle", "No chunk lacks a copy");
  const reasons = status.health?.repair ?? [];
  const progress = reasons.find(({ remedy }) => !remedy);
  return figure(
    html`<span class="tile-warn">${plural(status.deficits, "chunk")}</span>`,
    `to repair${timeLeft(status, "deficits")}`,
    progress && html`<small>${capitalized(progress.message)}</small>`,
  );
}

/** @param {dfs.BalanceReport} balance */
const rebalancing = ({ state, bytesToMove }) =>
  figure(
    stateName(state),
    state === "BALANCE_STATE_BALANCED" ? "Nothing has to move" : `${bytes(bytesToMove)} to move`,
  );

/** @param {Status} status */
const conversion = (status) =>
  status.chunksToRecode === "0"
    ? figure("Idle", `${plural(status.codedChunks, "chunk")} erasure-coded`)
    : figure(plural(status.chunksToRecode, "chunk"), `to recode${timeLeft(status, "chunksToRecode")}`);

/** @param {Status} status */
function scrub(status) {
  const nodes = nodesOf(status);
  const passes = nodes.map((node) => Number(node.scrubbedUnixMs)).filter(Boolean);
  const detail = passes.length ? `Oldest full pass: ${age(Math.min(...passes))} ago` : "No full pass yet";
  return figure(`${passes.length} of ${plural(nodes.length, "disk")}`, detail);
}

/** @type {(symbol: import("../ui/icons.js").IconName, title: string, content: Children, kind?: string) => Children} */
const tile = (symbol, title, content, kind = "") => html`
  <section class="tile ${kind}" aria-label=${title}>
    <h2>${icon(symbol)}${title}</h2>${content ?? html`<strong class="tile-unknown">Unknown</strong>`}
  </section>`;

/** @param {Status | undefined} status @param {dfs.BalanceReport | undefined} balance @param {dfs.HealthFinding[]} obstacles Of repair. */
export const tiles = (status, balance, obstacles) => html`
  <div class="tiles">
    ${tile("disk", "Capacity", status && capacity(status), "card")}
    ${tile("server", "Chunk servers up", status && servers(status), "card")}
    ${tile("shield", "Survives the loss of", status && tolerance(status), "card tile-double")}
  </div>
  <div class="card">
    <div class="tiles background-work">
      ${tile("wrench", "Repair", status && repair(status))}
      ${tile("sort", "Rebalancing", status && balance && rebalancing(balance))}
      ${tile("refresh", "Conversion", status && conversion(status))}
      ${tile("search", "Scrub", status && scrub(status))}
    </div>
    ${
      obstacles.length > 0 &&
      html`<section class="repair-obstacles" aria-label="Why repair waits"><h2>Why repair waits</h2>${findingList(obstacles)}</section>`
    }
  </div>`;
