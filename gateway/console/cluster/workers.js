// The background workers of one server, and the cluster's pauses. It does not poll: each read leaves an audit record.
import { useEffect, useState } from "preact/hooks";
import { call } from "../lib/api.js";
import { capitalized, count, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { reloadViews, useLoad } from "../lib/state.js";
import { badge, button, card, iconButton, notice, table, whenLoaded } from "../ui/widgets.js";
import { confirmChange } from "./confirm.js";
import { clockTime } from "./series.js";

const SETTLE_MS = 2000;

/** Each one's work, and what its pause means, as in docs/operations/workers.md. @type {Record<string, [string, string]>} */
const PAUSABLE = {
  repair: [
    "Makes missing copies",
    "No missing copy is made, so each further failure can lose data. Drains do not finish.",
  ],
  rebalance: ["Moves chunks to emptier servers", "No chunk moves to an emptier server."],
  "domain-balance": ["Spreads copies over failure domains", "Copies that share a failure domain stay there."],
  trim: ["Removes surplus copies", "Drains do not finish, and surplus copies stay."],
  "auto-drain": ["Drains failing disks", "Failing disks are not drained."],
  convert: [
    "Gives files their bucket's redundancy",
    "Stored files keep their redundancy when that of their bucket changes.",
  ],
  recode: ["Erasure-codes and decodes chunks", "No chunk is erasure-coded or decoded in the background."],
  lifecycle: ["Applies lifecycle rules", "Lifecycle rules delete nothing."],
  "name-index": ["Indexes the names from before an upgrade", "Lists of older buckets still read their deleted names."],
  notifications: ["Calls webhooks", "No webhook is called. Changes wait until they expire."],
  versions: ["Expires old versions and deleted files", "Old versions and deleted files stay beyond their retention."],
  trash: ["Collects unreferenced chunks", "Unreferenced chunks stay, and take space."],
  tickets: ["Sends delete orders to the disks", "No chunk is deleted from a disk, so no space comes back."],
  "state-scrub": ["Compares the metadata servers' states", "The metadata servers do not compare their states."],
  scrub: ["Reads every chunk to find bit rot", "Bit rot is found only by reads."],
  compaction: ["Reclaims the space of deleted chunks", "The space of deleted chunks is not reclaimed."],
};

/** @type {Record<string, import("../ui/widgets.js").Tone>} */
const TONES = { working: "info", retrying: "warn", failed: "bad", paused: "warn", pausing: "warn" };

/** @param {dfs.WorkerPause} pause */
const subject = ({ name, nodeId }) => (nodeId ? `${name} on ${nodeId}` : name);

/** @param {dfs.WorkerPause} pause */
const begin = (pause) =>
  confirmChange({
    title: `Pause ${subject(pause)}`,
    action: "Pause",
    effect: `${PAUSABLE[pause.name]?.[1] ?? "It starts no work."} The pause lasts until it is resumed, also across restarts.`,
    done: `Paused ${subject(pause)}`,
    danger: true,
    run: () => call("SetWorker", { ...pause, paused: true }),
  });

/** @param {dfs.WorkerPause} pause */
const end = (pause) =>
  confirmChange({
    title: `Resume ${subject(pause)}`,
    action: "Resume",
    effect: `It takes up its work again${pause.nodeId ? "" : " on every server that has it"}, also what has come due during the pause.`,
    done: `Resumed ${subject(pause)}`,
    run: () => call("SetWorker", { ...pause, paused: false }),
  });

/** @param {dfs.ServerWorkers} server @param {dfs.WorkerPause[]} pauses */
function workerTable({ server, role, status, error, workers }, pauses) {
  if (status !== "ok") return notice("warn", `${capitalized(status)}: ${shown(error)}`);
  const nodeId = role === "chunk-server" ? server : "";
  /** @param {dfs.WorkerInfo} worker */
  const action = ({ name, pausable }) => {
    const pause = pauses.find((pause) => pause.name === name && (!pause.nodeId || pause.nodeId === nodeId));
    if (pause) return button("Resume", () => end(pause));
    return pausable && button("Pause", () => begin({ name, nodeId }));
  };
  /** @param {dfs.WorkerInfo} worker */
  const named = ({ name, lastError }) => [
    html`<strong>${shown(name)}</strong>`,
    PAUSABLE[name] && html`<small>${PAUSABLE[name][0]}</small>`,
    lastError && html`<small>Last error: ${shown(lastError)}</small>`,
  ];
  const pausableFirst = workers.toSorted((one, other) => Number(other.pausable) - Number(one.pausable));
  return table(pausableFirst, (worker) => worker.name, [
    ["Worker", named, "grow"],
    ["State", ({ state }) => badge(capitalized(state), TONES[state])],
    ["Runs", ({ runs }) => count(runs), "number wide"],
    ["Errors", ({ errors }) => count(errors), "number wide"],
    ["Actions", action, "actions"],
  ]);
}

export function Workers() {
  const loaded = useLoad(async () => ({ ...(await call("ListWorkers", {})), unixMs: Date.now() }), []);
  const [chosen, choose] = useState("");
  const list = loaded.data;
  useEffect(() => {
    const isSettling = list?.servers.some(({ workers }) => workers.some(({ state }) => /pausing|resuming/.test(state)));
    const timer = isSettling ? setTimeout(reloadViews, SETTLE_MS) : 0;
    return () => clearTimeout(timer);
  }, [list]);
  return whenLoaded(loaded, ({ servers, paused, unixMs }) => {
    /** @param {dfs.ServerWorkers} server */
    const label = ({ server, role }) => `${shown(server)} (${role.replace("-", " ")})`;
    const server = servers.find((one) => label(one) === chosen) ?? servers[0];
    /** @param {{currentTarget: HTMLSelectElement}} event */
    const onChange = (event) => choose(event.currentTarget.value);
    const chooser = html`
      <select aria-label="Server" value=${label(server)} onChange=${onChange}>
        ${servers.map((one) => html`<option value=${label(one)}>${label(one)}</option>`)}
      </select>`;
    const notices = paused.map((pause) =>
      notice(
        "warn",
        html`<strong>Paused: ${subject(pause)}.</strong> ${PAUSABLE[pause.name]?.[1]}`,
        button("Resume", () => end(pause)),
      ),
    );
    const controls = [
      html`<small>As of ${clockTime(unixMs)}</small>`,
      iconButton("refresh", "Refresh", reloadViews),
      chooser,
    ];
    return [notices, card("Workers", workerTable(server, paused), ...controls)];
  });
}
