// How evenly the chunk servers are filled, and the run that evens them out.
import { call } from "../lib/api.js";
import { bytes, duration, shown, stateName } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { badge, button, card, notice, table, whenLoaded } from "../ui/widgets.js";
import { confirmChange } from "./confirm.js";

const POLL_MS = 5000;

export const useBalance = () => useLoad(() => call("GetBalance", {}), [], POLL_MS);

/** @param {dfs.BalanceReport} balance */
function explanation({ state, startsInMs, movedBytes, bytesToMove }) {
  /** @type {Record<dfs.BalanceState, string>} */
  const texts = {
    BALANCE_STATE_UNSPECIFIED: "",
    BALANCE_STATE_BALANCED: "Every chunk server is near its share.",
    BALANCE_STATE_SCHEDULED: `A run starts in ${duration(startsInMs)}, and moves ${bytes(bytesToMove)}.`,
    BALANCE_STATE_RUNNING: `${bytes(movedBytes)} moved, ${bytes(bytesToMove)} to go.`,
    BALANCE_STATE_YIELDING: "Repair and drains come first.",
    BALANCE_STATE_STALLED: "No chunk can move within its failure domains and the free space.",
    BALANCE_STATE_PAUSED: "No chunk moves until you resume it.",
    BALANCE_STATE_RECOVERY: "No chunk moves while a recovery is open.",
    BALANCE_STATE_NEEDS_FEATURE_LEVEL: "No chunk moves until the upgrade is finished.",
  };
  return texts[state];
}

/** @param {boolean} paused */
const setPaused = (paused) =>
  confirmChange({
    title: `${paused ? "Pause" : "Resume"} rebalancing`,
    action: paused ? "Pause" : "Resume",
    effect: paused
      ? "The copies under way are finished, and no others begin until you resume it. Repair and drains go on."
      : "Chunks move again when the chunk servers are unevenly filled.",
    done: `Rebalancing ${paused ? "paused" : "resumed"}`,
    run: () => call("SetBalance", { paused }),
  });

const start = () =>
  confirmChange({
    title: "Rebalance now",
    action: "Start",
    effect:
      "Chunks move to the emptier servers, if one is more than 1 % of its capacity from its share. No chunk has fewer copies meanwhile, and users' requests come first.",
    done: "Rebalancing requested",
    run: () => call("SetBalance", { startNow: true }),
  });

/** The figures stand beside it. @param {dfs.BalanceReport["nodes"][number]} node @param {number} most */
function shareBar({ storedBytes, shareBytes }, most) {
  /** @param {string} size */
  const percent = (size) => `${(100 * Number(size)) / most}%`;
  return html`
    <div class="balance-bar" aria-hidden="true">
      <span style=${{ width: percent(storedBytes) }} /><i style=${{ left: percent(shareBytes) }} />
    </div>`;
}

/** @param {dfs.BalanceReport} balance */
function balanceCard(balance) {
  const { state, lastError, unplacedBytes } = balance;
  const isPaused = state === "BALANCE_STATE_PAUSED";
  const mayStart = /BALANCED|SCHEDULED|STALLED/.test(state);
  const tone = state === "BALANCE_STATE_BALANCED" ? "ok" : /SCHEDULED|RUNNING|YIELDING/.test(state) ? "info" : "warn";
  const most = Math.max(1, ...balance.nodes.flatMap((node) => [Number(node.storedBytes), Number(node.shareBytes)]));
  const body = html`
    <p class="padded row">${badge(stateName(state), tone)}<span>${explanation(balance)}</span></p>
    ${lastError && notice("warn", `A move has failed: ${shown(lastError)}`)}
    ${unplacedBytes !== "0" && notice("warn", `No chunk server can take ${bytes(unplacedBytes)}.`)}
    ${table(balance.nodes, (node) => node.nodeId, [
      [
        "Chunk server",
        (node) => [
          html`<strong class="balance-name">${node.nodeId}</strong>`,
          node.draining && [" ", badge("Draining", "warn")],
        ],
      ],
      ["Failure domain", (node) => shown(node.domain), "wide"],
      ["Stored, with a line at its share", (node) => shareBar(node, most), "grow wide"],
      ["Stored", (node) => bytes(node.storedBytes), "number"],
      ["Share", (node) => bytes(node.shareBytes), "number"],
      ["Capacity", (node) => bytes(node.capacity), "number wide"],
    ])}`;
  return card(
    "Rebalancing",
    body,
    mayStart && button("Rebalance now", start),
    button(isPaused ? "Resume" : "Pause", () => setPaused(!isPaused), { icon: isPaused ? "play" : "pause" }),
  );
}

export function Balance() {
  const { data, error } = useBalance();
  return whenLoaded(error ? { error } : { data }, balanceCard);
}
