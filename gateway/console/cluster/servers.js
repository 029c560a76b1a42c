// The table of a machine's servers. Each disk has a chunk server of its own.
import { bytes, duration, plural, shown, stateName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { icon } from "../ui/icons.js";
import { badge, meter, table } from "../ui/widgets.js";
import { withCommands } from "./findings.js";

/** @import { Children } from "../lib/html.js" */
/** @typedef {{key: string, name: Children, state: Children, disk?: Children, scrub?: Children, version?: Children, actions?: Children}} ServerRow */

/** @param {string | number} unixMs */
export const age = (unixMs) => duration(Math.max(0, Date.now() - Number(unixMs)));

/** @type {(symbol: import("../ui/icons.js").IconName, name: string, about: Children, note?: string) => Children} */
const serverName = (symbol, name, about, note) => html`
  <div class="entry">
    ${icon(symbol)}
    <div><strong>${shown(name)}</strong><small>${about}</small>${note && html`<small>${withCommands(note)}</small>`}</div>
  </div>`;

/** Narrow screens leave it out. @param {string[]} parts */
const whereabouts = (...parts) => html`<span class="wide"> · ${shown(parts.filter(Boolean).join(" · "))}</span>`;

/** @param {{version: string, programReplaced: boolean}} server */
const version = (server) => [shown(server.version), server.programReplaced && [" ", badge("Replaced", "warn")]];

/** Other data can fill the same disk, so the bar shows all that is not free. @param {dfs.NodeInfo} node */
function usage({ nodeId, used, free, capacity }) {
  const taken = free === undefined ? Number(used) : Number(capacity) - Number(free);
  const text = free === undefined ? `${bytes(used)} used` : `${bytes(free)} free`;
  return html`<div class="usage">${text} of ${bytes(capacity)}${meter(`Used on ${nodeId}`, taken, Number(capacity))}</div>`;
}

/** In the words of `dfsctl node ls`. @param {dfs.NodeInfo} node */
function nodeState({ waitsFor, state, diskState, distrusted, degraded, isAlive }) {
  if (waitsFor) return badge("Waiting", "warn");
  if (state === "NODE_STATE_DOWN") return badge("Down", "bad");
  if (state === "NODE_STATE_DRAINING") return [badge("Draining", "warn"), !isAlive && badge("Down", "bad")];
  if (state !== "NODE_STATE_UP") return badge(stateName(state), "warn");
  if (distrusted) return badge("Distrusted", "bad");
  if (diskState === "DISK_STATE_FULL" || diskState === "DISK_STATE_READ_ONLY")
    return badge(stateName(diskState), "bad");
  return degraded ? badge("Degraded", "warn") : badge("Up", "ok");
}

/** @param {dfs.NodeInfo} node */
function scrub({ chunks, scrubbedChunks, scrubbedUnixMs, scrubbingSinceUnixMs }) {
  if (scrubbingSinceUnixMs === "0")
    return scrubbedUnixMs === "0" ? "Not yet" : html`Done<small>${age(scrubbedUnixMs)} ago</small>`;
  // An estimate: chunks come and go during a pass.
  const percent = Math.min(99, Math.floor((100 * Number(scrubbedChunks)) / Math.max(1, Number(chunks))));
  return html`${percent} % read<small>began ${age(scrubbingSinceUnixMs)} ago</small>`;
}

/** @param {dfs.NodeInfo} node @param {string} [machine] @param {Children} [actions] @returns {ServerRow} */
export function nodeRow(node, machine, actions) {
  const { nodeId, address, zone, domain, chunks } = node;
  const about = [
    `Chunk server · ${plural(chunks, "chunk")}`,
    whereabouts(
      address,
      zone && `zone ${zone}`,
      domain && domain !== nodeId && domain !== machine ? `domain ${domain}` : "",
    ),
    node.isAlive && node.free !== undefined && html`<span class="server-free"> ${bytes(node.free)} free</span>`,
  ];
  return {
    key: `node ${nodeId}`,
    name: serverName("disk", nodeId, about, node.waitsFor),
    state: nodeState(node),
    disk: node.isAlive && usage(node),
    scrub: node.isAlive && scrub(node),
    version: version(node),
    actions,
  };
}

/** @param {dfs.Member} member */
function memberState({ reachable, writeStalledMs, lagging }) {
  if (!reachable) return badge("Unreachable", "bad");
  if (Number(writeStalledMs)) return badge("Disk hangs", "bad");
  return lagging ? badge("Lagging", "warn") : badge("Up", "ok");
}

/** @param {dfs.Member} member @returns {ServerRow} */
export function memberRow(member) {
  const { name, address, leader, voter, disk } = member;
  return {
    key: `member ${member.raftId}`,
    name: serverName("server", name, [
      `Metadata server · ${leader ? "leader" : voter ? "follower" : "learner"}`,
      whereabouts(address),
    ]),
    state: memberState(member),
    disk: disk && html`<div class="usage">${bytes(disk.free)} free</div>`,
    version: version(member),
  };
}

/** @param {dfs.GatewayInfo} gateway @returns {ServerRow} */
export function gatewayRow(gateway) {
  const { name, address, state } = gateway;
  const tone = state === "GATEWAY_STATE_UP" ? "ok" : state === "GATEWAY_STATE_DOWN" ? "bad" : "plain";
  return {
    key: `gateway ${name} ${address}`,
    name: serverName("globe", name, ["Gateway", whereabouts(address)]),
    state: badge(stateName(state), tone),
    version: version(gateway),
  };
}

/** For an outage: which servers there were, without a word on how they are. @param {dfs.MachineInfo} machine @returns {ServerRow[]} */
export function unknownRows({ members, nodeIds, gateways }) {
  /** @param {import("../ui/icons.js").IconName} symbol @param {string} role @param {string[]} names */
  const rows = (symbol, role, names) =>
    names.map((name) => ({ key: `${role} ${name}`, name: serverName(symbol, name, role), state: badge("Unknown") }));
  return [
    ...rows("server", "Metadata server", members),
    ...rows("disk", "Chunk server", nodeIds),
    ...rows("globe", "Gateway", gateways),
  ];
}

/** @param {ServerRow[]} rows */
export const serverTable = (rows) =>
  table(rows, (row) => row.key, [
    ["Server", (row) => row.name, "grow"],
    ["State", (row) => row.state, "server-state"],
    ["Disk", (row) => row.disk, "wide server-figure"],
    ["Scrub", (row) => row.scrub, "wide server-figure"],
    ["Version", (row) => row.version, "wide"],
    ["Actions", (row) => row.actions, "actions"],
  ]);
