// A file's copies, proof and versions; a folder as it was, its restore, and its activity.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import {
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
  menuItem,
  PHONE,
  putFiles,
  row,
  sees,
  store,
  team,
  visit,
} from "./harness.mjs";
import { officeFiles } from "./samples.mjs";

const { admin, owner: ann, editor: bob, viewer: carla } = await team();
const FILM = "/team/Launch film.bin";
const LOOK_BACK = "View the folder as it was";
const cat = (name) => dfsctl("cat", `dfs://team/Office/${name}`);
const dialog = (page) => page.getByRole("dialog");
const event = (page, text) => page.getByRole("listitem").filter({ hasText: text });
const worstChunk = async () => (await api(admin, "Stat", { file: { path: FILM }, withCopies: true })).worstChunk;
const exists = (name) =>
  cat(name).then(
    () => true,
    () => false,
  );

const save = (page, path, content) =>
  page.evaluate(
    async ([path, content]) => {
      const { version } = await (await import("/assets/lib/api.js")).call("Stat", { file: { path } });
      await (await import("/assets/files/transfer.js")).put(
        { path, if_version: version },
        new Blob([content], { type: "text/plain" }),
      );
    },
    [path, content],
  );

/** Also if the page is there already. */
async function open(page, route) {
  await visit(page, route);
  await page.reload();
}

async function killHolder(present) {
  await kill((await worstChunk()).locations.find(({ nodeState }) => nodeState === "NODE_STATE_UP").nodeId);
  while ((await worstChunk()).present > present) await sleep(250);
}

/** Before Bob's changes, at the end of a second. */
let moment;

await journey({
  async "setup: an office, which Bob then changes"() {
    await api(admin, "SetBucket", { name: "team", policy: { dataShards: 2, parityShards: 1 } });
    await putFiles("/team/", { "Launch film.bin": randomBytes(2 << 20) });
    await putFiles("/team/Office/", officeFiles());
    await store(ann, "/team/Office/Plan.txt", "first", "text/plain");
    await store(ann, "/team/Office/Contracts/Terms.txt", "terms");
    await store(ann, "/team/Office/Draft.txt", "draft");
    moment = Math.floor(Date.now() / 1000) * 1000 + 999;
    await sleep(moment + 50 - Date.now());
    await save(bob, "/team/Office/Plan.txt", "second");
    await api(bob, "Delete", { file: { path: "/team/Office/Contracts/Terms.txt" } });
    await store(bob, "/team/Office/Minutes.txt", "minutes");
    await api(ann, "Delete", { file: { path: "/team/Office/Draft.txt" }, purge: true });
    await api(bob, "Rename", { from: "/team/Office/deploy.sh", to: "/team/Office/install.sh" });
  },

  async "a viewer sees where a file is, and proves it by keyboard"() {
    await visit(carla, `file${FILM}`);
    await sees(carla, "2 of 2 copies");
    await sees(carla, "any 2 of 3 shards");
    await sees(carla, /Shard 3 on \S/);
    await sees(carla, /^Last verified\d+ \w+ \d{4}/);
    await button(carla, "Prove").press("Enter");
    await sees(carla, /^Proved$/);
    await sees(carla, /(\d+) of \1 stored pieces passed/);
    await carla.getByText("What was checked").press("Enter");
    await sees(carla, "a random 64 KiB");
    await checkBoth(carla, "proved");
  },

  async "a small file is explained, and has nothing to prove"() {
    await visit(carla, "file/team/Office/Plan.txt");
    await sees(carla, "Kept with the list of files");
    assert.equal(await button(carla, "Prove").count(), 0);
    await check(carla, "small-file");
  },

  async "versions say how long they are kept, and where"() {
    await visit(bob, "file/team/Office/Plan.txt?tab=versions");
    await sees(bob, "History goes back 1 day");
    for (const author of ["by ann", "by bob"]) await sees(bob.locator(".versions"), author);
    await button(bob, "Restore").waitFor();
    await checkBoth(bob, "versions");
    await bob.getByRole("button", { name: "More for the version" }).last().click();
    await menuItem(bob, "Show copies").click();
    await sees(dialog(bob), "Kept with the list of files");
    await bob.keyboard.press("Escape");
  },

  async "the activity says who did what, and leads to the folder of then"() {
    await visit(ann, "activity/team/Office/");
    await sees(ann, "bob renamed deploy.sh to install.sh");
    await sees(ann, /saved \d+ files/);
    await sees(ann, /^(Today|Yesterday)$/);
    await checkBoth(ann, "activity");
    assert.equal(await ann.locator(".activity-list button:not([tabindex='-1'])").count(), 1);
    await button(ann, LOOK_BACK).first().press("ArrowDown");
    await event(ann, "ann deleted Draft.txt").locator(":focus").waitFor();
    await button(event(ann, "bob deleted Contracts/Terms.txt"), LOOK_BACK).press("Enter");
    await menuItem(ann, "Just after").waitFor();
    await ann.keyboard.press("Enter");
    await link(ann, "Contracts").click();
    await sees(row(ann, "Terms.txt"), "Deleted since");
  },

  async "a viewer is offered no history"() {
    await visit(carla, "activity/team/Office/");
    await sees(carla, "Activity is kept for up to 7 days");
    await check(carla, "activity-viewer");
    assert.equal(await button(carla, LOOK_BACK).count(), 0);
    await visit(carla, "history/team/Office/");
    await sees(carla, "The history is for those who can edit");
    assert.equal(await button(carla, "Restore to this moment").count(), 0);
  },

  async "a folder is browsed as of a moment, and an old version is downloaded"() {
    await visit(bob, "history/team/Office/");
    await sees(bob, "This bucket did not exist yet");
    assert.equal(await button(bob, "Restore to this moment").or(link(bob, "Contracts")).count(), 0);
    await button(bob, "Go back to").click();
    await menuItem(bob, "1 day ago").waitFor();
    assert.equal(await menuItem(bob, "7 days ago").count(), 0);
    await menuItem(bob, "10 minutes ago").click();
    const field = bob.getByLabel("As it was on");
    await field.fill("2999-01-01T10:00");
    await button(bob, "Show").click();
    await sees(bob, "Choose a time in the past");
    const local = new Date(moment - new Date(moment).getTimezoneOffset() * 60_000);
    await field.fill(local.toISOString().slice(0, 19).replace(/:00$/, ""));
    await button(bob, "Show").press("Enter");
    await sees(row(bob, "Plan.txt"), "Changed since");
    await sees(row(bob, "Draft.txt"), "deleted for good");
    assert.equal(await row(bob, "Minutes.txt").count(), 0);
    await checkBoth(bob, "as-of");
    const [download] = await Promise.all([bob.waitForEvent("download"), link(bob, "Download Plan.txt").click()]);
    assert.equal(readFileSync(await download.path(), "utf8"), "first");
    await link(bob, "Contracts").click();
    await sees(row(bob, "Terms.txt"), "Deleted since");
    await link(bob, "Folder above").click();
    await sees(row(bob, "Plan.txt"), "Changed since");
  },

  async "a restore is previewed on a phone, spares what came later, and is undone"() {
    await bob.setViewportSize(PHONE);
    await visit(bob, `history/team/Office/?at=${moment}`);
    await button(bob, "Restore to this moment").click();
    await sees(dialog(bob), "2 files will come back");
    await sees(dialog(bob), "Contracts/Terms.txt");
    await sees(dialog(bob), "1 newer file will stay");
    await sees(dialog(bob), "Minutes.txt");
    await sees(dialog(bob), "Draft.txt: It was renamed, moved or deleted for good");
    await dialog(bob).getByLabel("Delete what did not exist then").check();
    await sees(dialog(bob), "1 newer file will be deleted");
    await checkBoth(bob, "dry-run");
    assert.equal(await cat("Plan.txt"), "second");
    await store(ann, "/team/Office/Unseen.txt", "after the dry run");
    await button(dialog(bob), "Restore").click();
    const tray = bob.getByRole("complementary", { name: "Operations" });
    await sees(tray, "Draft.txt: It was renamed, moved or deleted for good");
    await sees(tray, "Unseen.txt: It has changed meanwhile");
    await sees(tray, "2 files restored, 1 newer file deleted");
    await checkBoth(bob, "restored");
    assert.deepEqual([await cat("Plan.txt"), await cat("Contracts/Terms.txt")], ["first", "terms"]);
    assert.deepEqual([await exists("Minutes.txt"), await exists("Unseen.txt")], [false, true]);

    await store(ann, "/team/Office/Later.txt", "after the restore");
    await button(tray, "Undo").click();
    await sees(dialog(bob), "just before the restore");
    await button(dialog(bob), "Restore").click();
    await gone(dialog(bob));
    await sees(bob, "2 files restored, 1 newer file deleted");
    await button(bob, "Undo").waitFor();
    assert.deepEqual([await cat("Plan.txt"), await cat("Minutes.txt")], ["second", "minutes"]);
    assert.deepEqual(await Promise.all(["Contracts/Terms.txt", "Unseen.txt", "Later.txt"].map(exists)), [
      false,
      true,
      true,
    ]);
    await check(bob, "undone");
    await bob.setViewportSize(DESKTOP);
  },

  async "a bucket without history says so before a restore deletes"() {
    await api(ann, "CreateBucket", { name: "scratch", keepMs: "0" });
    const at = Date.now();
    await sleep(20);
    await store(ann, "/scratch/only.txt", "the only copy");
    await visit(ann, `history/scratch/?at=${at}`);
    await sees(ann, "This bucket keeps no history");
    await button(ann, "Restore to this moment").click();
    await sees(dialog(ann), "This cannot be undone");
    await button(dialog(ann), "Restore").click();
    await sees(dialog(ann), "Nothing would change");
    assert.equal(await dfsctl("cat", "dfs://scratch/only.txt"), "the only copy");
  },

  // A file said "Erasure 2+1" while `dfsctl stat` said "1 of 2".
  async "with dead nodes a file says what dfsctl stat says"() {
    await dfsctl("cluster", "workers", "pause", "repair");
    await killHolder(1);
    const { present, wanted } = (await json("stat", `dfs:/${FILM}`)).worst_chunk;
    await open(admin, `file${FILM}`);
    await sees(admin, `${present} of ${wanted} copies`);
    await sees(admin, "less safe than it should be");
    await sees(admin, "Offline");
    await button(admin, "Prove").click();
    await sees(admin, /^(Partly proved|Proved, but with too few copies)$/);
    await sees(admin, "at least 1 of 2 copies proved");
    await checkBoth(admin, "degraded");
    await killHolder(0);
    await open(admin, `file${FILM}`);
    await sees(admin, "It cannot be read in full");
    await check(admin, "unreadable");
    await open(admin, "cluster");
    await sees(admin, "Some files cannot be read.");
    assert.match(await admin.locator(".findings li").first().innerText(), /chunks cannot be read/);
  },
});
