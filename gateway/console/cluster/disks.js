// What an administrator can do with a chunk server. The leader refuses what would lose data; the page only leaves it out.
import { call } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { html } from "../lib/html.js";
import { menuButton } from "../ui/menu.js";
import { confirmByName, copyField, openDialog, toast } from "../ui/overlays.js";
import { confirmChange } from "./confirm.js";

/** @param {dfs.NodeInfo} node */
const drain = ({ nodeId, chunks }) =>
  confirmChange({
    title: `Drain ${nodeId}`,
    action: "Drain",
    effect: `${nodeId} gets no new chunks, and those that it has (${plural(chunks, "chunk")}) move to other chunk servers. A copy is deleted here only when it exists elsewhere, so the drain waits if the others cannot take it. You can end the drain at any time.`,
    done: `${nodeId} is draining`,
    run: () => call("DrainNode", { nodeId }),
  });

/** @param {dfs.NodeInfo} node */
const resume = ({ nodeId }) =>
  confirmChange({
    title: `Resume ${nodeId}`,
    action: "Resume",
    effect: `The drain ends. ${nodeId} takes new chunks again, and the copies that are left on it count again.`,
    done: "Drain ended",
    run: () => call("ResumeNode", { nodeId }),
  });

/** @param {dfs.NodeInfo} node */
const trust = ({ nodeId }) =>
  confirmChange({
    title: `Trust ${nodeId} again`,
    action: "Trust",
    effect: `${nodeId} has failed to prove that it has its copies. Once trusted, it takes new chunks and its word counts again. Do this only after you have found and removed the cause.`,
    done: `${nodeId} is trusted`,
    danger: true,
    run: () => call("TrustNode", { nodeId }),
  });

/** @param {dfs.NodeInfo} node */
const remove = ({ nodeId }) =>
  confirmByName({
    action: "Remove",
    name: nodeId,
    effect: `${nodeId} holds no chunks, and leaves the cluster. Its server is not stopped. No server of this name is accepted again until you allow it with dfsctl.`,
    command: `dfsctl node remove ${nodeId}`,
    run: () => call("RemoveNode", { nodeId }).then(() => toast(`${nodeId} removed`)),
  });

/** A replacement gives up copies for good, and only dfsctl checks that there are others. @param {dfs.NodeInfo} node */
const explainReplacement = ({ nodeId }) =>
  openDialog(
    `Replace the disk of ${nodeId}`,
    html`
      <p>
        First make sure that the old disk is lost: one that is not mounted looks the same. A replacement gives up its copies
        for good, so it is not done in the browser. Both commands refuse if a chunk has no other copy.
      </p>
      ${copyField("On its machine, with the new disk mounted", `dfsctl disk replace ${nodeId}`)}
      ${copyField("Or, if you start its server yourself", `dfsctl node replace ${nodeId} --if-redundant`)}
      <p>Under dfsctl serve, mount an empty disk at the same path instead. It needs no command.</p>`,
  );

/** @param {dfs.NodeInfo} node */
export function diskMenu(node) {
  const isDraining = node.state === "NODE_STATE_DRAINING";
  const isRemovable = node.chunks === "0" && (isDraining || node.state === "NODE_STATE_DOWN");
  return menuButton(`Actions for ${node.nodeId}`, () => [
    !isDraining && { label: "Drain", icon: "move", act: () => drain(node) },
    isDraining && node.isAlive && { label: "Resume", icon: "play", act: () => resume(node) },
    node.distrusted && { label: "Trust again", icon: "shield", act: () => trust(node) },
    (!node.isAlive || !!node.waitsFor) && {
      label: "Replace disk",
      icon: "terminal",
      act: () => explainReplacement(node),
    },
    "-",
    isRemovable && { label: "Remove", icon: "trash", danger: true, act: () => remove(node) },
  ]);
}
