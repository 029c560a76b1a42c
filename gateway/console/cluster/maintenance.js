// Holds repair while a machine is away. The leader says whether the cluster goes on serving without it.
import { h } from "preact";
import { call } from "../lib/api.js";
import { shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useLoad } from "../lib/state.js";
import { form, select } from "../ui/forms.js";
import { closeDialog, openDialog, toast } from "../ui/overlays.js";
import { button, notice, whenLoaded } from "../ui/widgets.js";
import { confirmChange } from "./confirm.js";
import { findingList } from "./findings.js";

const MAINTENANCE_LEVEL = 10;
const SERVER_MAINTENANCE_LEVEL = 11;
const HOUR_MS = 3_600_000;
/** @type {[number, string][]} */
const LIFETIMES = [
  [HOUR_MS / 2, "30 minutes"],
  [2 * HOUR_MS, "2 hours"],
  [8 * HOUR_MS, "8 hours"],
  [24 * HOUR_MS, "24 hours"],
];

/** @param {string} stopping */
const checkStop = (stopping) => call("ListMachines", { stopping });

/** @param {dfs.MachineInfo} machine */
const otherServers = ({ members, gateways }) => [...members, ...gateways];

/** @param {{machine: dfs.MachineInfo}} props */
function BeginMaintenance({ machine }) {
  const { name, nodeIds } = machine;
  // The marks of chunk servers stand for their whole machine.
  const servers = nodeIds.length > 0 ? [] : otherServers(machine);
  return whenLoaded(
    useLoad(() => checkStop(name), [name]),
    ({ machines, stopObstacles: obstacles }) => {
      const others = machines.filter((other) => other.name !== name && other.maintenanceUntilUnixMs !== "0");
      const overlap = `Already in maintenance: ${shown(others.map((other) => other.name).join(", "))}. This check does not count on those servers.`;
      const isOk = !obstacles.length;
      /** @param {Record<string, string>} values */
      const submit = async ({ lifetimeMs }) => {
        // SetMaintenance never refuses, and the dialog may have been open for long. A failed form reloads the obstacles.
        const now = (await checkStop(name)).stopObstacles;
        if (now.some(({ code }) => !obstacles.some((seen) => seen.code === code)))
          throw new Error(
            "the cluster has changed, so the maintenance was not begun: read the new result of the check",
          );
        await call("SetMaintenance", { name, nodeIds, servers, lifetimeMs });
        closeDialog();
        toast(`${name} is in maintenance`);
      };
      const fields = html`
        ${isOk ? notice("ok", "It is OK to stop this machine.") : notice("bad", "It is not OK to stop this machine.")}
        ${others.length > 0 && notice("warn", overlap)}
        ${!isOk && findingList(obstacles)}
        <p>
          While it is away, its chunks are not copied elsewhere, unless one more failure would lose them. This stops no server:
          do that on the machine.
        </p>
        ${select("Ends by itself after", "lifetimeMs", LIFETIMES, 2 * HOUR_MS)}`;
      return form({ action: isOk ? "Begin" : "Begin anyway", danger: !isOk, fields, submit, cancel: closeDialog });
    },
  );
}

/** @param {dfs.MachineInfo} machine @param {number} featureLevel */
export function maintenanceButton(machine, featureLevel) {
  const { name, nodeIds } = machine;
  if (featureLevel < (nodeIds.length > 0 ? MAINTENANCE_LEVEL : SERVER_MAINTENANCE_LEVEL)) return false;
  const servers = featureLevel >= SERVER_MAINTENANCE_LEVEL ? otherServers(machine) : [];
  if (machine.maintenanceUntilUnixMs === "0")
    return button("Maintenance", () => openDialog(`Maintenance of ${shown(name)}`, h(BeginMaintenance, { machine })), {
      icon: "wrench",
    });
  const end = () =>
    confirmChange({
      title: `End the maintenance of ${name}`,
      action: "End maintenance",
      effect: "Repair no longer waits for this machine. The chunks of its servers that are down are copied to others.",
      done: "Maintenance ended",
      run: () => call("SetMaintenance", { name, nodeIds, servers, lifetimeMs: "0" }),
    });
  return button("End maintenance", end, { icon: "wrench" });
}
