// The machines with their servers and disks. Further tabs have rebalancing and the workers.
import { h } from "preact";
import { call } from "../lib/api.js";
import { bytes, date, plural, shown } from "../lib/format.js";
import { html } from "../lib/html.js";
import { href } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { badge, card, pageHeader, skeleton, tabs, whenLoaded } from "../ui/widgets.js";
import { Balance } from "./balance.js";
import { diskMenu } from "./disks.js";
import { troubleNotice } from "./findings.js";
import { maintenanceButton } from "./maintenance.js";
import { gatewayRow, memberRow, nodeRow, serverTable, unknownRows } from "./servers.js";
import { useReading, VIEW_POLL_MS } from "./status.js";
import { Workers } from "./workers.js";

async function loadMachines() {
  const [{ machines }, { nodes }] = await Promise.all([call("ListMachines", {}), call("ListNodes", {})]);
  return { machines, nodes: new Map(nodes.map((node) => [node.nodeId, node])) };
}

/** @param {dfs.MachineInfo} machine @param {Map<string, dfs.NodeInfo>} nodes @param {dfs.ClusterStatusResponse} status */
function machineCard(machine, nodes, status) {
  const { name, host, nodeIds, serversDown, maintenanceUntilUnixMs: until } = machine;
  const disks = nodeIds.flatMap((id) => nodes.get(id) ?? []);
  // Gateways that share a name and have not joined are told apart by their host.
  const gateways = status.gateways.filter(
    (gateway) =>
      machine.gateways.includes(gateway.name) && (name !== host || gateway.address.toLowerCase().includes(host)),
  );
  const rows = [
    ...status.members.filter((member) => machine.members.includes(member.name)).map(memberRow),
    ...disks.map((node) => nodeRow(node, name, diskMenu(node))),
    ...gateways.map(gatewayRow),
  ];
  const space = disks.length > 0 && `${bytes(machine.used)} used, ${bytes(machine.free)} free`;
  const about = [host !== name && shown(host), space].filter(Boolean).join(" · ");
  const controls = [
    serversDown.length > 0 && badge(`${plural(serversDown.length, "server")} down`, "bad"),
    until !== "0" && badge(`In maintenance until ${date(until)}`, "warn"),
    maintenanceButton(machine, status.featureLevel),
  ];
  return html`
    <section class="card machine" aria-label=${shown(name)}>
      <header><div><h2>${shown(name)}</h2><small>${about}</small></div><div class="row">${controls}</div></header>
      ${serverTable(rows)}
    </section>`;
}

/** @param {{reading: import("./status.js").Reading}} props */
function MachineList({ reading: { status, trouble } }) {
  const loaded = useLoad(loadMachines, [], VIEW_POLL_MS);
  if (trouble && !loaded.data) return null;
  if (!trouble && !status) return skeleton();
  return whenLoaded(trouble ? { data: loaded.data } : loaded, ({ machines, nodes }) => {
    const isCurrent = status && !loaded.error;
    const cards = machines.map((machine) => {
      const view = isCurrent
        ? machineCard(machine, nodes, status)
        : card(shown(machine.name), serverTable(unknownRows(machine)));
      return html`<div key=${machine.name}>${view}</div>`;
    });
    const unaccepted = [...nodes.values()].filter(({ state }) => isCurrent && state === "NODE_STATE_UNSPECIFIED");
    return [cards, unaccepted.length > 0 && card("Not accepted", serverTable(unaccepted.map((node) => nodeRow(node))))];
  });
}

/** @param {import("../lib/route.js").Route} route */
export function Machines({ query }) {
  const reading = useReading(VIEW_POLL_MS);
  const tab = query.tab === "rebalancing" ? "Rebalancing" : query.tab === "workers" ? "Workers" : "Servers";
  const links = {
    Servers: href("machines"),
    Rebalancing: href("machines", "", { tab: "rebalancing" }),
    Workers: href("machines", "", { tab: "workers" }),
  };
  return [
    pageHeader("Machines", "Servers, disks and their background work"),
    tabs(tab, links),
    troubleNotice(reading),
    tab === "Servers" && h(MachineList, { reading }),
    tab === "Rebalancing" && !reading.trouble && h(Balance, null),
    tab === "Workers" && !reading.trouble && h(Workers, null),
  ];
}
