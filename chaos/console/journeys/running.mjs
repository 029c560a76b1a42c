// An administrator watches the cluster and acts on its machines, while servers die and return.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  administrator,
  api,
  button,
  check,
  checkBoth,
  DESKTOP,
  dfsctl,
  gone,
  journey,
  json,
  kill,
  link,
  localFile,
  menuItem,
  newUser,
  PHONE,
  region,
  row,
  sees,
  start,
  submit,
  visit,
} from "./harness.mjs";

const admin = await administrator();
const carla = await newUser(admin, "carla");
const dialog = admin.getByRole("dialog");
const mark = (page) => page.locator(".health-mark");
const serverRow = (name) =>
  admin.getByRole("row").filter({ has: admin.locator(".entry", { hasText: new RegExp(`^${name}`) }) });
const chart = (title) => region(admin, title).getByRole("img");
const nodes = async () => (await api(admin, "ListNodes", {})).nodes;

async function act(nodeId, label) {
  await button(admin, `Actions for ${nodeId}`).click();
  await menuItem(admin, label).click();
}

/** A working day in steps of five minutes, in which no server reported for two hours. */
function busyDay() {
  const stepMs = 300_000;
  const now = Math.floor(Date.now() / stepMs) * stepMs;
  const samples = Array.from({ length: 288 }, (_, index) => {
    const load = 1.3 + Math.sin(index / 40) + 0.08 * Math.sin(index / 5) + 0.05 * Math.sin(index * index);
    const whole = (value) => `${Math.round(value)}`;
    const gateways = {
      coveredMs: `${stepMs}`,
      requests: whole(load * 30_000),
      bytesIn: whole(load * 4e9),
      bytesOut: whole(load * load * 6e9),
      clientErrors: whole(load * 20),
      serverErrors: index === 124 ? "400" : "0",
      p50Us: whole(3000 + load * 1000),
      p99Us: whole(20_000 + load * 30_000),
    };
    const deficits = whole(index < 124 ? 0 : Math.max(0, 4800 - (index - 124) * 300));
    const capacity = { used: whole(9e12 + index * 4e9), free: whole(2e13 - index * 4e9), deficits };
    return { unixMs: `${now - (287 - index) * stepMs}`, gateways, capacity };
  });
  return { stepMs: `${stepMs}`, unixMs: `${now}`, samples: samples.toSpliced(100, 24) };
}

await journey({
  async "setup: a bucket with chunks"() {
    await dfsctl("bucket", "create", "data");
    // More for each node than the scrub reads in one unit, or no pass would be seen under way.
    await dfsctl("put", localFile("data", randomBytes(32 << 20)), "dfs://data/");
  },

  async "the mark leads to the findings, and other users see neither"() {
    await admin.getByRole("link", { name: /^Health: / }).click();
    await sees(admin, "Running, with warnings.");
    await sees(region(admin, "Findings"), "The loss of one disk stops the metadata service");
    await sees(region(admin, "Findings"), "dfsctl");
    await sees(mark(admin), /\d warning/);
    await sees(region(admin, "Survives the loss of"), "0 machines");
    await sees(region(admin, "Scrub"), "Oldest full pass");
    for (const view of ["cluster", "machines"]) {
      await visit(carla, view);
      await sees(carla, "This page is for administrators");
    }
    await visit(carla, "buckets");
    assert.equal(await mark(carla).count(), 0);
  },

  async "the charts have the server's history, and gaps stay gaps"() {
    const hasTraffic = ({ gateways }) => Number(gateways?.coveredMs) > 0;
    for (let tries = 0; !(await api(admin, "GetHistory", {})).samples.some(hasTraffic); tries++) {
      assert(tries < 120, "the gateway reports no traffic");
      await admin.waitForTimeout(1000);
    }
    await visit(admin, "cluster");
    await admin.reload();
    assert.match(await chart("Requests").getAttribute("aria-label"), /All: peak [\d.]+K?\/s at .* No data for/);
    await admin.route("**/api/GetHistory", (route) => route.fulfill({ json: busyDay() }));
    await admin.getByLabel("Period").selectOption("day");
    await admin.getByRole("img", { name: /^Errors\..*Server: peak 80\/min .* No data for 2 hours\.$/ }).waitFor();
    const plot = region(admin, "Traffic").locator(".u-over");
    const { width, height } = await plot.boundingBox();
    await plot.hover({ position: { x: (width * 112) / 287, y: height / 2 } });
    await sees(region(admin, "Traffic"), "no data");
    await admin.mouse.move(0, 0);
    await region(admin, "Repair queue").scrollIntoViewIfNeeded();
    await check(admin, "charts");
    await admin.setViewportSize(PHONE);
    await region(admin, "Latency").scrollIntoViewIfNeeded();
    await check(admin, "charts-phone");
    await admin.setViewportSize(DESKTOP);
    // This cluster has no backups, so only a made-up status has no finding.
    const status = await api(admin, "ClusterStatus", {});
    status.health.findings = [];
    await admin.route("**/api/ClusterStatus", (route) => route.fulfill({ json: status }));
    await sees(mark(admin), "Healthy");
    await sees(admin, "Nothing needs an operator");
    await admin.evaluate("scrollTo(0, 0)");
    await checkBoth(admin, "healthy");
    await admin.unroute("**/api/ClusterStatus");
    await admin.getByLabel("Servers", { exact: true }).selectOption("chunks");
    await admin.getByRole("img", { name: /^Traffic\. In: no data/ }).waitFor();
    await admin.unroute("**/api/GetHistory");
  },

  async "a drain begins by keyboard, and ends on a phone"() {
    await link(admin, "Machines").click();
    await sees(serverRow("m1"), "leader");
    await sees(admin.getByRole("table"), /[1-9]\d % read/);
    await checkBoth(admin, "machines");
    await button(admin, "Actions for n1").focus();
    await admin.keyboard.press("Enter");
    assert.deepEqual(await admin.getByRole("menuitem").allInnerTexts(), ["Drain"]);
    await admin.keyboard.press("Enter");
    await sees(dialog, "move to other chunk servers");
    await button(dialog, "Drain").press("Enter");
    await sees(serverRow("n1"), "Draining");
    const before = admin.viewportSize();
    await admin.setViewportSize(PHONE);
    await serverRow("n1")
      .getByText(/^\s*[\d.]+ \w+ free$/)
      .waitFor();
    await check(admin, "draining-phone");
    await act("n1", "Resume");
    await submit(admin, "Resume");
    await sees(serverRow("n1"), /^Up$/);
    await admin.setViewportSize(before);
  },

  async "a maintenance follows the check whether the machine may stop"() {
    await visit(admin, "machines");
    // All servers are on one machine, so only a made-up response says yes. It is stale when the form is sent.
    const isCheck = (route) => route.request().postDataJSON().stopping;
    await admin.route("**/api/ListMachines", (route) =>
      isCheck(route) ? route.fulfill({ json: { machines: [], stopObstacles: [] } }) : route.fallback(),
    );
    await button(admin, "Maintenance").click();
    await sees(dialog, "It is OK to stop");
    await admin.unroute("**/api/ListMachines");
    await submit(admin, "Begin");
    await sees(dialog, "was not begun");
    await sees(dialog, "which is no quorum");
    assert((await nodes()).every((node) => node.maintenanceUntilUnixMs === "0"));
    await check(admin, "maintenance");
    await submit(admin, "Begin anyway");
    await sees(admin, "In maintenance until");
    await button(admin, "End maintenance").click();
    await submit(admin, "End maintenance");
    await gone(admin.getByText("In maintenance until"));
  },

  async "rebalancing is paused and resumed"() {
    await visit(admin, "machines?tab=rebalancing");
    await button(admin, "Pause").click();
    await submit(admin, "Pause");
    await sees(admin, "No chunk moves until you resume it");
    await checkBoth(admin, "rebalancing");
    await button(admin, "Resume").click();
    await submit(admin, "Resume");
    await button(admin, "Rebalance now").click();
    await submit(admin, "Start");
    await sees(admin, "Rebalancing requested");
  },

  async "a chunk server dies, and the page says why repair waits"() {
    await visit(admin, "machines?tab=workers");
    await button(row(admin, /^repair/), "Pause").click();
    await sees(dialog, "can lose data");
    await submit(admin, "Pause");
    await sees(admin, "Paused: repair.");
    await checkBoth(admin, "workers");
    const { nodeId } = (await nodes()).find((node) => node.chunks !== "0");
    await kill(nodeId);
    await link(admin, "Cluster").click();
    await sees(region(admin, "Repair"), "to repair");
    await sees(region(admin, "Why repair waits"), "repair is paused");
    await sees(region(admin, "Findings"), "dfsctl cluster workers resume repair");
    await sees(region(admin, "Findings"), "choose Resume for repair under Workers");
    await sees(mark(admin), /\d problem/);
    await sees(region(admin, "Findings"), /^(At least s|S)ince .*\d/);
    await checkBoth(admin, "problems");
    assert.equal(await mark(carla).count(), 0);

    await link(region(admin, "Findings"), "Show servers").click();
    await sees(serverRow(nodeId), /^Down$/);
    await button(admin, `Actions for ${nodeId}`).click();
    assert.deepEqual(await admin.getByRole("menuitem").allInnerTexts(), ["Drain", "Replace disk"]);
    await menuItem(admin, "Replace disk").click();
    assert.equal(await dialog.getByLabel(/^Or, /).inputValue(), `dfsctl node replace ${nodeId} --if-redundant`);
    await check(admin, "replace");
    await admin.keyboard.press("Escape");
    await assert.rejects(api(admin, "ReplaceNode", { nodeId }), /no such method/);
    await assert.rejects(api(admin, "RemoveNode", { nodeId }), /still holds/);

    await link(admin, "Workers").click();
    await button(row(admin, /^repair/), "Resume").click();
    await submit(admin, "Resume");
    await sees(admin, "Resumed repair");
    await link(admin, "Servers").click();
    await act(nodeId, "Drain");
    await submit(admin, "Drain");
    await sees(serverRow(nodeId), "Draining");
    await sees(serverRow(nodeId), / 0 chunks/);
    await act(nodeId, "Remove");
    await submit(admin, "Remove", { Type: nodeId });
    await gone(serverRow(nodeId));
    await link(admin, "Cluster").click();
    await sees(region(admin, "Repair"), "Idle");
    const ended = region(admin, "Ended findings");
    await sees(ended, "worker repair is paused");
    await sees(ended, "until the leader changes");
    await checkBoth(admin, "ended");
    const status = await json("cluster", "status");
    const paused = status.ended_findings.find(({ code }) => code === "worker_paused");
    assert(status.findings_observed_since <= paused.since && paused.since <= paused.ended_at);
  },

  async "without the only metadata server nothing is green, and no figure stays"() {
    await visit(admin, "machines");
    await serverRow("m1").waitFor();
    await kill("m1");
    await sees(admin, "Outage: no metadata server leads");
    await sees(serverRow("m1"), "Unknown");
    assert.equal(await admin.locator("main .ok, main progress, main button").count(), 0);
    await check(admin, "outage-machines");
    await link(admin, "Cluster").click();
    await sees(region(admin, "Capacity"), "Unknown");
    assert.deepEqual(await admin.locator(".tile strong").allInnerTexts(), Array(7).fill("Unknown"));
    assert.equal(await admin.locator("main .ok, .health-mark.ok, .chart").count(), 0);
    assert.doesNotMatch(await admin.locator("body").innerText(), /os error/);
    await sees(mark(admin), "Outage");
    await checkBoth(admin, "outage");
    await sees(mark(carla), "Files cannot be opened or changed right now");
    await checkBoth(carla, "outage-user");
    await sees(admin, "Metadata servers at that time");
    await carla.reload();
    await sees(carla, "This page keeps trying");
    assert.equal(await carla.getByLabel("Password").count(), 0);
    await check(carla, "outage-reload");
    await start("m1");
    await link(carla, "Files").waitFor();
    await sees(region(admin, "Capacity"), "free");
    await sees(region(admin, "Capacity"), "of files fit with");
    await gone(mark(carla));
  },

  async "without the gateway the state is unknown too"() {
    await visit(admin, "cluster");
    await chart("Traffic").waitFor();
    await kill("g1");
    await sees(admin, "The gateway cannot be reached");
    await sees(region(admin, "Capacity"), "Unknown");
    await sees(mark(admin), "Offline");
  },
});
