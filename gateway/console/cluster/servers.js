// The tables of servers: nodes by zone and failure domain, members, and gateways.
import { call } from "../lib/api.js";
import { bytes, count, duration, plural, stateName, sum } from "../lib/format.js";
import { html } from "../lib/html.js";
import { confirmByName, report } from "../ui/overlays.js";
import { badge, button, card, meter, table } from "../ui/widgets.js";

/** @param {dfs.NodeInfo} node */
const hasDiskTrouble = ({ diskState }) => diskState === "DISK_STATE_FULL" || diskState === "DISK_STATE_READ_ONLY";

/** Nodes on one file system share its free space. @param {dfs.NodeInfo[]} nodes */
export function freeBytes(nodes) {
  const up = nodes.filter(({ state }) => state === "NODE_STATE_UP");
  const disks = [...Map.groupBy(up, (node) => node.fileSystem || node.nodeId).values()];
  return sum(disks, (sharing) => Math.max(...sharing.map((node) => Number(node.free ?? 0))));
}

/** @param {{version: string, programReplaced: boolean}} server */
const version = (server) => [server.version, server.programReplaced && badge("Replaced", "warn")];

/** @param {dfs.NodeInfo} node */
function nodeState(node) {
  if (node.waitsFor) return badge("Waiting", "warn");
  if (node.distrusted && node.state === "NODE_STATE_UP") return badge("Distrusted", "bad");
  if (node.degraded && node.state === "NODE_STATE_UP" && !hasDiskTrouble(node)) return badge("Degraded", "warn");
  const tone = node.state === "NODE_STATE_UP" ? "ok" : node.state === "NODE_STATE_DOWN" ? "bad" : "warn";
  return [badge(stateName(node.state), tone), hasDiskTrouble(node) && badge(stateName(node.diskState), "bad")];
}

/** @param {dfs.NodeInfo} node */
function drainButton({ nodeId, state }) {
  if (state === "NODE_STATE_DRAINING")
    return button("Resume", () => report(call("ResumeNode", { nodeId }), "Drain ended"), { kind: "quiet" });
  const drain = () =>
    confirmByName({
      action: "Drain",
      name: nodeId,
      effect: "Its chunks move to other nodes, and it gets no new ones.",
      command: `dfsctl node drain ${nodeId}`,
      run: () => call("DrainNode", { nodeId }),
    });
  return button("Drain", drain, { kind: "quiet" });
}

/** @param {string | number} unixMs */
export const age = (unixMs) => duration(Math.max(0, Date.now() - Number(unixMs)));

/** @param {dfs.NodeInfo} node */
function scrub({ nodeId, chunks, scrubbedChunks, scrubbedUnixMs, scrubbingSinceUnixMs }) {
  if (scrubbingSinceUnixMs === "0") return scrubbedUnixMs === "0" ? "Not yet" : `${age(scrubbedUnixMs)} ago`;
  // An estimate: chunks come and go during a pass.
  const percent = Math.min(99, Math.floor((100 * Number(scrubbedChunks)) / Math.max(1, Number(chunks))));
  return html`<div class="usage">${percent} % in ${age(scrubbingSinceUnixMs)}${meter(`Scrub of ${nodeId}`, percent, 100)}</div>`;
}

/** @param {dfs.NodeInfo} node */
const disk = ({ nodeId, used, capacity }) =>
  html`<div class="usage">${bytes(used)} of ${bytes(capacity)}${meter(`Used on ${nodeId}`, Number(used), Number(capacity))}</div>`;

/** @param {dfs.NodeInfo[]} all */
export function zoneCards(all) {
  /** @param {dfs.NodeInfo} node */
  const place = (node) => `${node.zone} ${node.domain} ${node.nodeId}`;
  const sorted = all.toSorted((one, other) => place(one).localeCompare(place(other), "en", { numeric: true }));
  return [...Map.groupBy(sorted, (node) => node.zone)].map(([zone, nodes]) => {
    const rows = table(nodes, (node) => node.nodeId, [
      ["Node", (node) => html`<strong>${node.nodeId}</strong><small>${node.waitsFor || node.address}</small>`, "grow"],
      ["Failure domain", (node) => node.domain, "wide"],
      ["State", nodeState],
      ["Chunks", (node) => count(node.chunks), "number wide"],
      ["Disk", disk, "number wide"],
      ["Scrub", scrub, "wide"],
      ["Version", version, "wide"],
      ["Actions", drainButton, "actions"],
    ]);
    const domains = plural(new Set(nodes.map((node) => node.domain)).size, "failure domain");
    return card(
      zone ? `Zone ${zone}` : "Nodes",
      rows,
      html`<small>${domains} · ${bytes(freeBytes(nodes))} free</small>`,
    );
  });
}

/** @param {{name: string, address: string}} server */
const serverName = ({ name, address }) => html`<strong>${name}</strong><small>${address}</small>`;

/** @param {dfs.Member[]} members */
export const memberCard = (members) =>
  card(
    "Metadata servers",
    table(members, (member) => member.raftId, [
      ["Member", serverName, "grow"],
      ["Role", ({ leader, voter }) => (leader ? "Leader" : voter ? "Follower" : "Learner")],
      ["Version", version, "wide"],
      ["Disk free", ({ disk }) => disk && bytes(disk.free), "number wide"],
      ["State", ({ reachable }) => (reachable ? badge("Up", "ok") : badge("Unreachable", "bad"))],
    ]),
  );

/** @param {dfs.GatewayInfo[]} gateways */
export const gatewayCard = (gateways) =>
  card(
    "Gateways",
    table(gateways, ({ name, address }) => name + address, [
      ["Gateway", serverName, "grow"],
      ["Version", version, "wide"],
      ["State", ({ state }) => badge(stateName(state), state === "GATEWAY_STATE_UP" ? "ok" : "warn")],
    ]),
  );
