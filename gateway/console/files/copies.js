// Where a version of a file is kept, and how safe it is now. That comes from its chunks, never from the bucket's policy.
import { h } from "preact";
import { call, ignoring } from "../lib/api.js";
import { plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { icon } from "../ui/icons.js";
import { badge, userText, whenLoaded } from "../ui/widgets.js";
import { Prove, verdictNotice } from "./timeline/proof.js";
import { codeText, redundancy } from "./timeline/redundancy.js";

const POLL_MS = 15_000;

/** @type {Record<string, [string, import("../ui/widgets.js").Tone]>} */
const STATES = {
  NODE_STATE_UP: ["Online", "ok"],
  NODE_STATE_SUSPECT: ["Not answering", "warn"],
  NODE_STATE_DOWN: ["Offline", "bad"],
  NODE_STATE_DRAINING: ["Being emptied", "warn"],
  NODE_STATE_REMOVED: ["Removed", "bad"],
};

/** With the worst chunk and the oldest verification of all its pages. @param {dfs.Sparse<dfs.FileSelector>} selector @param {AbortSignal} signal */
async function statWithCopies(selector, signal) {
  const file = await call("Stat", { file: selector, withCopies: true });
  const { fileId, version } = file;
  for (let firstChunk = file.nextChunk; firstChunk; ) {
    signal.throwIfAborted();
    const next = await call("Stat", { file: { fileId, version }, withCopies: true, firstChunk });
    if (next.worstChunk && next.worstChunk.present < (file.worstChunk?.present ?? Infinity))
      file.worstChunk = next.worstChunk;
    file.verifiedUnixMs = String(Math.min(Number(file.verifiedUnixMs), Number(next.verifiedUnixMs)));
    firstChunk = next.nextChunk;
  }
  return file;
}

/** Machine and zone by node. Empty for those who may not see the cluster. */
async function loadSites() {
  const refused = ignoring("permission_denied", "unimplemented");
  const [nodes, machines] = await Promise.all([
    call("ListNodes", {}).catch(refused),
    call("ListMachines", {}).catch(refused),
  ]);
  /** @param {string} nodeId */
  const machineOf = (nodeId) => machines?.machines.find(({ nodeIds }) => nodeIds.includes(nodeId))?.name;
  return new Map(nodes?.nodes.map(({ nodeId, zone }) => [nodeId, { machine: machineOf(nodeId), zone }]));
}

/** @typedef {Awaited<ReturnType<typeof loadSites>>} Sites */

/** @param {dfs.Location} location @param {Sites} sites */
function locationRow({ nodeId, nodeState, doubted, shard }, sites) {
  const { machine, zone } = sites.get(nodeId) ?? {};
  const site = [machine && `on ${machine}`, zone && `in ${zone}`].filter(Boolean).join(" ");
  const isInDoubt = doubted && nodeState === "NODE_STATE_UP";
  return html`
    <li>
      ${icon("disk")}
      <span>Disk ${userText(nodeId)}<small>${shard === undefined ? "Copy" : `Shard ${shard + 1}`} ${shown(site)}</small></span>
      ${isInDoubt ? badge("Being checked", "warn") : badge(...(STATES[nodeState] ?? ["Unknown", "plain"]))}
    </li>`;
}

/** @param {{file: dfs.FileInfo, chunk: dfs.ChunkLocations}} props */
function OnDisks({ file, chunk }) {
  const sites = useLoad(loadSites, []).data ?? new Map();
  const status = useLoad(() => call("ClusterStatus", {}).catch(ignoring("permission_denied")), [], POLL_MS).data;
  const machines = new Set(chunk.locations.map(({ nodeId }) => sites.get(nodeId)?.machine));
  const notes = [
    chunk.erasure && codeText(chunk.erasure),
    chunk.locations.length > 1 &&
      machines.size === 1 &&
      !machines.has(undefined) &&
      "These disks are all in one machine.",
    file.chunks > 1 &&
      `This is the least safe of the file's ${plural(file.chunks, "part")}. Others may be on other disks.`,
  ].filter(Boolean);
  return html`
    ${verdictNotice(redundancy(chunk, status?.health?.failuresSurvived?.disks))}
    ${h(Prove, { key: file.version, file, wanted: chunk.wanted })}
    <ul class="copies-list" aria-label="Disks">${chunk.locations.map((location) => locationRow(location, sites))}</ul>
    ${notes.length > 0 && html`<small>${notes.join(" ")}</small>`}`;
}

/** @param {dfs.FileInfo} file */
function withoutChunks({ deleted, size }) {
  if (deleted) return html`<p class="muted">This file is deleted.</p>`;
  if (size === "0") return html`<p class="muted">This file is empty, so only its name is stored.</p>`;
  return html`<div>
    <p>Kept with the list of files</p>
    <small>It is so small that every server which keeps that list has a copy.</small>
  </div>`;
}

/** It has neither heading nor padding. Without `version`: the current one. @param {{path: string, version?: string}} props */
export function Copies({ path, version }) {
  const loaded = useLoad((signal) => statWithCopies({ path, version }, signal), [path, version], POLL_MS);
  return html`<div class="copies">
    ${whenLoaded(loaded, (file) => (file.worstChunk ? h(OnDisks, { file, chunk: file.worstChunk }) : withoutChunks(file)))}
  </div>`;
}
