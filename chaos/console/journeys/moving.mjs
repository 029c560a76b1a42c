// Files are moved, copied, deleted and brought back, and nothing is lost or left half done without a word.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import {
  api,
  button,
  check,
  checkBoth,
  DESKTOP,
  dfsctl,
  gone,
  journey,
  link,
  localFile,
  logIn,
  menuItem,
  origin,
  PHONE,
  putFiles,
  region,
  sees,
  shareLink,
  store,
  submit,
  team,
  upload,
  visit,
} from "./harness.mjs";

const { admin, owner: ann, editor: bob, viewer: carla } = await team();

/** More than two batches. */
const SCANS = 120;
/** Longer than the pause that divides two deletions. */
const anotherDeletion = () => new Promise((resolve) => setTimeout(resolve, 2100));

const cat = (path) => dfsctl("cat", `dfs:/${path}`);
const dialog = (page) => page.getByRole("dialog");
const tray = (page, name = "Operations") => page.getByRole("complementary", { name });

/** Below a folder, without its path. */
async function names(folder, request = {}) {
  const [, bucket, prefix] = folder.match(/^\/(.*?)\/(.*)/);
  const { entries } = await api(ann, "List", { bucket, prefix, ...request });
  return entries.map(({ file }) => file.path.slice(folder.length));
}
const trashOf = (folder) => names(folder, { includeDeleted: true, onlyDeleted: true });

async function choose(page, name, action) {
  await button(page, `Actions for ${name}`).click();
  await menuItem(page, action).click();
}

async function withSelection(page, selected, action) {
  for (const name of selected) await page.getByLabel(`Select ${name}`, { exact: true }).check();
  await button(region(page, "Selection"), action).click();
}

async function pick(page, action, ...folders) {
  await button(dialog(page), "All files").click();
  for (const folder of folders) await button(dialog(page).getByRole("group", { name: "Folders" }), folder).click();
  await submit(page, action);
}

/** Waits for the end, which a toast tells, or on a slow machine the tray. Then it presses a button there. */
async function ended(page, text, then = "Dismiss") {
  const report = page.locator(".toast, .operation").filter({ hasText: text, has: button(page, "Dismiss") });
  // A toast without Undo goes after seconds, which the checks before a click can take on a loaded machine.
  await (then === "Dismiss" ? button(report, then).dispatchEvent("click") : button(report, then).click());
}

/** After `count` requests to `part` of a URL, the server gets the next ones, but the page no response until `release()`. */
const holdAfter = (page, part, count) =>
  page.evaluate(
    ([part, count]) => {
      window.plainFetch ??= fetch;
      const [send, released] = [window.plainFetch, Promise.withResolvers()];
      Object.assign(window, { held: 0, release: released.resolve });
      window.fetch = async (url, init) => {
        const response = await send(url, init);
        if (new RegExp(part).test(url) && count-- <= 0 && ++window.held) await released.promise;
        return response;
      };
    },
    [part, count],
  );
const isHeld = (page) => page.waitForFunction(() => window.held > 0);

/** Begins a rename that must go file by file, as a large one does below feature level 11. */
async function renameScansHalfway() {
  const json = { code: "failed_precondition", detail: "it cannot move in one step" };
  for (const method of ["RenamePrefix", "MoveFolder"])
    await ann.route(`**/api/${method}`, (route) => route.fulfill({ status: 409, json }), { times: 1 });
  await api(ann, "ShareFolder", { path: "/team/Scans/", with: "carla", actions: 79 });
  await shareLink(ann, "/team/Scans/");
  await visit(ann, "files/team/Inbox/");
  await visit(ann, "files/team/");
  await holdAfter(ann, "/api/Rename$", 60);
  await choose(ann, "Scans", "Rename");
  await submit(ann, "Rename", { "New name": "Archive" });
  await isHeld(ann);
}

await journey({
  async setup() {
    const scans = Array.from({ length: SCANS }, (_, number) => [`Scans/Page ${number + 1}.txt`, `page ${number}`]);
    await putFiles("/team/", {
      ...Object.fromEntries(scans),
      "Archive/Old.txt": "old",
      "Inbox/Budget 2026.csv": "new budget",
      "Inbox/Minutes.txt": "new minutes",
      "Inbox/Offer.txt": "offer",
      "Inbox/photos/Beach.txt": "new beach",
      "Inbox/photos/Harbour.txt": "harbour",
      "Projects/Budget 2026.csv": "old budget",
      "Projects/Minutes.txt": "old minutes",
      "Projects/Photos/Beach.txt": "old beach",
      "Drafts/Letter.txt": "letter",
      "Drafts/Poem.txt": "poem",
      "Drafts/Secret.txt": "secret",
    });
    await api(ann, "Delete", { file: { path: "/team/Archive/Old.txt" } });
    await api(ann, "CreateBucket", { name: "scratch" });
    await api(ann, "SetBucket", { name: "scratch", keepMs: "0" });
    await store(ann, "/scratch/Offer.txt", "scribble");
  },

  async "a folder is renamed in one step by keyboard, with its grant, and back"() {
    await api(ann, "ShareFolder", { path: "/team/Drafts/", with: "carla", actions: 15 });
    const grants = async () => (await api(ann, "ListFolderGrants", { path: "/team/" })).grants.map(({ path }) => path);
    await visit(ann, "files/team/");
    await choose(ann, "Drafts", "Rename");
    await checkBoth(ann, "rename");
    await ann.keyboard.insertText("a/b");
    await ann.keyboard.press("Enter");
    await sees(ann, "cannot have a slash");
    await ann.keyboard.press("Control+A");
    await ann.keyboard.insertText("Texts");
    const [response] = await Promise.all([ann.waitForResponse("**/api/RenamePrefix"), ann.keyboard.press("Enter")]);
    assert.equal((await response.json()).files, 3);
    assert.deepEqual(await grants(), ["/team/Texts/"]);
    await ended(ann, "Renamed to Texts", "Undo");
    await ended(ann, "3 files moved back");
    assert.deepEqual(await grants(), ["/team/Drafts/"]);
    await api(ann, "ShareFolder", { path: "/team/Drafts/", with: "carla", actions: 0 });
  },

  async "a rename to a taken name asks, and does not merge by itself"() {
    await visit(ann, "files/team/");
    await choose(ann, "Drafts", "Rename");
    await submit(ann, "Rename", { "New name": "Projects" });
    await sees(ann, "Projects is already there");
    await ann.keyboard.press("Enter");
    await ended(ann, "Renamed to Projects (2)", "Undo");
    await ended(ann, "3 files moved back");
    assert.equal((await names("/team/Projects/")).length, 3);

    await visit(ann, "files/team/Drafts/");
    await choose(ann, "Letter.txt", "Rename");
    await submit(ann, "Rename", { "New name": "Poem.txt" });
    await sees(ann, "Poem.txt is already there");
    await submit(ann, "Close");
    assert.deepEqual([await cat("/team/Drafts/Letter.txt"), await cat("/team/Drafts/Poem.txt")], ["letter", "poem"]);
  },

  async "a folder goes neither into itself nor below, but into one whose name begins like its own"() {
    await putFiles("/team/", { "Tax/2025/Return.txt": "return", "Tax2/Note.txt": "note" });
    await visit(ann, "files/team/");
    await choose(ann, "Tax", "Move");
    for (const folder of ["Tax", "2025"]) {
      await button(dialog(ann).getByRole("group", { name: "Folders" }), folder).click();
      await sees(ann, "cannot be moved into itself");
      assert(await button(dialog(ann), "Move here").isDisabled());
    }
    await pick(ann, "Move here", "team", "Tax2");
    await ended(ann, "1 file moved");
    assert.deepEqual(await names("/team/Tax2/"), ["Note.txt", "Tax/2025/Return.txt"]);
  },

  async "it asks before files get a name that has a link, also an empty one"() {
    await store(ann, "/team/Press/Release.txt", "release");
    await visit(ann, "files/team/Tax2/");
    await choose(ann, "Note.txt", "Copy");
    await shareLink(ann, "/team/Press/");
    await pick(ann, "Copy here", "team", "Press");
    await sees(ann, "Anyone with ann's link to team/Press");
    await checkBoth(ann, "readers");
    await submit(ann, "Copy anyway");
    await ended(ann, "1 file copied");

    for (const name of ["Release", "Note"])
      await api(ann, "Delete", { file: { path: `/team/Press/${name}.txt` }, keepShares: true });
    await visit(ann, "files/team/");
    await choose(ann, "Tax2", "Rename");
    await submit(ann, "Rename", { "New name": "Press" });
    await sees(ann, "Anyone with ann's link to team/Press");
    await submit(ann, "Cancel");
    assert.deepEqual(await names("/team/Press/"), []);

    // Undo took the link of Press along, so the files stayed exposed under their old name.
    await choose(ann, "Tax2", "Rename");
    await submit(ann, "Rename", { "New name": "Press" });
    await button(ann, "Rename anyway").click();
    await ended(ann, "Renamed to Press", "Undo");
    await ended(ann, "The link of ann to /team/Press/ has ended");
    await link(ann, "Tax2").waitFor();
    assert.deepEqual((await api(ann, "ListLinks", {})).links, []);
  },

  async "Undo and a restore ask before old content reaches a link that was made since"() {
    await api(ann, "CreateBucket", { name: "reused", policy: { target: 1 }, keepMs: "3600000" });
    await putFiles("/reused/Pay/", { "Old.txt": "old", "New.txt": "new", "Gone.txt": "gone" });
    await api(ann, "Delete", { file: { path: "/reused/Pay/Gone.txt" } });
    await visit(ann, "files/reused/Pay/");
    await choose(ann, "New.txt", "Rename");
    await submit(ann, "Rename", { "New name": "Old.txt" });
    await submit(ann, "Replace");
    await sees(ann, "Renamed to Old.txt");
    await shareLink(ann, "/reused/Pay/");
    const named = () => sees(dialog(ann), "Anyone with ann's link to reused/Pay");
    await ended(ann, "Renamed to Old.txt", "Undo");
    await named();
    await submit(ann, "Cancel");

    await visit(ann, "file/reused/Pay/Old.txt?tab=versions");
    await button(ann, "Restore").click();
    await named();
    await submit(ann, "Cancel");
    assert.deepEqual([await names("/reused/Pay/"), await cat("/reused/Pay/Old.txt")], [["Old.txt"], "new"]);

    await visit(ann, "trash/reused/Pay/");
    await button(ann, "Restore Gone.txt").click();
    await named();
    await submit(ann, "Cancel");
    await button(ann, "Restore 1 file").click();
    await named();
    await submit(ann, "Restore anyway");
    await ended(ann, "1 file restored");
    assert.equal(await cat("/reused/Pay/Gone.txt"), "gone");
  },

  async "a delete spares a file that arrives while it asks"() {
    await visit(ann, "files/team/");
    await choose(ann, "Tax2", "Delete");
    await sees(ann, "with everything in it");
    await store(bob, "/team/Tax2/Receipt.txt", "receipt");
    await submit(ann, "Delete");
    await ended(ann, /Receipt.txt: It was put there after/);
    assert.deepEqual(await names("/team/Tax2/"), ["Receipt.txt"]);
  },

  async "a delete and a merge spare an older file that is renamed in while they ask"() {
    await putFiles("/team/Late/", { "Deed.txt": "deed", "Will.txt": "will", "A/Box/Note.txt": "note" });
    await putFiles("/team/Late/", { "Box/Other.txt": "other", "Junk/Flyer.txt": "flyer" });
    await visit(ann, "files/team/Late/");
    await choose(ann, "Junk", "Delete");
    await sees(ann, "with everything in it");
    await api(bob, "Rename", { from: "/team/Late/Deed.txt", to: "/team/Late/Junk/Deed.txt" });
    await submit(ann, "Delete");
    await ended(ann, /Deed.txt: It was put there after/);
    assert.deepEqual(await names("/team/Late/Junk/"), ["Deed.txt"]);

    await visit(ann, "files/team/Late/A/");
    await choose(ann, "Box", "Move");
    await pick(ann, "Move here", "team", "Late");
    await sees(ann, "Box is already there");
    await api(bob, "Rename", { from: "/team/Late/Will.txt", to: "/team/Late/Box/Note.txt" });
    await submit(ann, "Merge", { "When merging": { label: "Replace the one that is there" } });
    await ended(ann, /Note.txt was put there after you chose to replace/);
    assert.equal(await cat("/team/Late/Box/Note.txt"), "will");
  },

  async "an editor on a phone moves onto taken names, and Undo spares a later write"() {
    await bob.setViewportSize(PHONE);
    await visit(bob, "files/team/Inbox/");
    await withSelection(bob, ["photos", "Budget 2026.csv", "Minutes.txt"], "Move");
    await sees(bob, "in this folder already");
    await checkBoth(bob, "picker");
    await pick(bob, "Move here", "team", "Projects");
    await sees(bob, "differ only in upper and lower case");
    await checkBoth(bob, "collision-folder");
    await submit(bob, "Merge", { "When merging": { label: "Skip it" } });
    await bob.getByLabel("Apply to all").check();
    await sees(bob, "stays as an earlier version");
    await checkBoth(bob, "collision-file");
    await submit(bob, "Replace");
    await button(tray(bob), "Dismiss").waitFor();
    await sees(tray(bob), "Beach.txt: Photos has this name already");
    await checkBoth(bob, "skipped");
    const all = ["Budget 2026.csv", "Minutes.txt", "Photos/Beach.txt", "Photos/Harbour.txt"];
    assert.deepEqual(await names("/team/Projects/"), all);
    assert.equal(await cat("/team/Projects/Budget 2026.csv"), "new budget");

    await dfsctl("put", localFile("later.txt", "later minutes"), "dfs://team/Projects/Minutes.txt");
    await ended(bob, "3 files moved", "Undo");
    await ended(bob, /Minutes.txt: It has changed meanwhile/);
    for (const [path, content] of Object.entries({
      "Projects/Minutes.txt": "later minutes",
      "Projects/Budget 2026.csv": "old budget",
      "Projects/Photos/Beach.txt": "old beach",
      "Inbox/Minutes.txt": "new minutes",
      "Inbox/Budget 2026.csv": "new budget",
      "Inbox/photos/Harbour.txt": "harbour",
    }))
      assert.equal(await cat(`/team/${path}`), content);
    await bob.setViewportSize(DESKTOP);
  },

  async "files go to another bucket, where replacing is for good"() {
    await visit(ann, "files/team/Inbox/");
    await choose(ann, "Offer.txt", "Move");
    await pick(ann, "Move here", "scratch");
    await sees(ann, "Replacing is for good");
    await check(ann, "for-good");
    await submit(ann, "Keep both");
    await gone(link(ann, "Offer.txt"));
    assert.deepEqual([await cat("/scratch/Offer.txt"), await cat("/scratch/Offer (2).txt")], ["scribble", "offer"]);
    await ended(ann, "1 file moved", "Undo");
    // The other bucket is not shared.
    await sees(dialog(ann).locator(".readers"), "carla");
    await submit(ann, "Undo anyway");
    await ended(ann, "1 file moved back");
    assert.deepEqual([await names("/scratch/"), await cat("/team/Inbox/Offer.txt")], [["Offer.txt"], "offer"]);
  },

  async "the admin copies a folder, and Undo keeps a copy whose original has gone"() {
    await visit(admin, "files/team/Inbox/");
    await choose(admin, "photos", "Copy");
    await submit(admin, "Copy here");
    await sees(admin, "2 files copied");
    await api(ann, "Delete", { file: { path: "/team/Inbox/photos/Beach.txt" } });
    await ended(admin, "2 files copied", "Undo");
    await ended(admin, /Beach.txt: It was kept/);
    assert.deepEqual(await names("/team/Inbox/photos (2)/"), ["Beach.txt"]);
  },

  async "a viewer downloads a selection, and is offered no change"() {
    await visit(carla, "files/team/Projects/");
    const downloaded = new Promise((resolve) => {
      carla.on("download", resolve);
      carla.on("popup", (popup) => popup.on("download", resolve));
    });
    await withSelection(carla, ["Photos", "Budget 2026.csv"], "Download");
    const listed = execFileSync("python3", ["-m", "zipfile", "-l", await (await downloaded).path()]).toString();
    assert(/Photos\/Beach.txt/.test(listed) && /Budget 2026.csv/.test(listed) && !/Minutes/.test(listed), listed);
    for (const action of ["Rename", "Move", "Delete"]) assert.equal(await button(carla, action).count(), 0);
  },

  async "a long rename outlives Back, stops, and is undone"() {
    await renameScansHalfway();
    await ann.goBack();
    await sees(tray(ann), "to go");
    await checkBoth(ann, "running");
    await button(tray(ann), "Stop").click();
    await ann.evaluate("release()");
    await sees(tray(ann), "So far: 100 files moved, 1 share link ended, access ended for 1 person");
    await button(tray(ann), "Undo").click();
    await sees(tray(ann), "Undo cannot bring back the 1 share link");
    await ended(ann, "100 files moved back");
    assert.deepEqual([(await names("/team/Scans/")).length, await names("/team/Archive/")], [SCANS, []]);
  },

  async "after a reload only its user is offered to finish it, and one tab does"() {
    await renameScansHalfway();
    const second = await ann.context().newPage();
    await second.goto(`${origin}/#/files/team/`);
    await second.waitForFunction(() => {
      navigator.locks.query().then(({ pending }) => {
        window.waits = pending.some(({ name }) => name.startsWith("operation:"));
      });
      return window.waits;
    });
    assert.equal(await tray(second).count(), 0);
    await ann.reload();
    await sees(tray(second), "Unfinished");
    await second.close();
    await sees(tray(ann), "Unfinished: Renaming Scans to Archive");
    await checkBoth(ann, "unfinished");

    await button(ann, "Log out").click();
    await logIn(ann, "bob");
    await sees(ann.locator(".account"), "bob");
    assert.equal(await tray(ann).count(), 0);
    await button(ann, "Log out").click();
    await logIn(ann, "ann");
    await button(tray(ann), "Finish").click();
    // With those whose responses were lost.
    await ended(ann, `${SCANS} files moved`);
    assert.deepEqual([await names("/team/Scans/"), (await names("/team/Archive/")).length], [[], SCANS]);
  },

  async "Undo and the trash restore one deletion, and not an earlier one"() {
    await api(bob, "Delete", { file: { path: "/team/Drafts/Secret.txt" } });
    await anotherDeletion();
    await visit(bob, "files/team/");
    await choose(bob, "Drafts", "Delete");
    await sees(bob, "stay in the trash for");
    await submit(bob, "Delete");
    await ended(bob, "2 files deleted", "Undo");
    await ended(bob, "2 files restored");
    assert.deepEqual(await names("/team/Drafts/"), ["Letter.txt", "Poem.txt"]);

    const deleteAgain = () =>
      Promise.all(["Letter", "Poem"].map((name) => api(bob, "Delete", { file: { path: `/team/Drafts/${name}.txt` } })));
    await deleteAgain();
    await visit(bob, "trash/team/");
    await button(bob, "Restore Drafts").click();
    await sees(bob, "deleted here more than once");
    await checkBoth(bob, "restore");
    await submit(bob, "Restore");
    await ended(bob, "2 files restored");
    assert.deepEqual(await trashOf("/team/Drafts/"), ["Secret.txt"]);

    await deleteAgain();
    await visit(bob, "trash/team/Drafts/");
    await sees(bob, "bob deleted 2 files");
    await bob.getByLabel("Select Secret.txt").check();
    for (const action of ["Delete for good", "Empty trash"]) assert.equal(await button(bob, action).count(), 0);
    await button(bob, "Restore 2 files").click();
    await ended(bob, "2 files restored");
    assert.deepEqual(await trashOf("/team/Drafts/"), ["Secret.txt"]);
  },

  async "the owner deletes for good what she has seen, and no more"() {
    await api(ann, "Delete", { file: { path: "/team/Drafts/Poem.txt" } });
    await visit(ann, "trash/team/Drafts/");
    await ann.getByLabel("Select Secret.txt").check();
    await checkBoth(ann, "trash");
    await button(ann, "Delete for good").click();
    await submit(ann, "Delete for good");
    await ended(ann, "1 file deleted for good");
    await button(ann, "Empty trash").click();
    await check(ann, "empty-trash");
    await api(bob, "Delete", { file: { path: "/team/Drafts/Letter.txt" } });
    await submit(ann, "Empty trash");
    await ended(ann, "keeps 1 file deleted after you asked");
    assert.deepEqual(await trashOf("/team/Drafts/"), ["Letter.txt"]);
  },

  async "a file that is written and deleted again while she is asked is not deleted for good"() {
    const path = "/team/Drafts/Letter.txt";
    await visit(ann, "files/team/");
    await visit(ann, "trash/team/Drafts/");
    await ann.getByLabel("Select Letter.txt").check();
    await button(ann, "Delete for good").click();
    await sees(ann, "Nobody can bring them back");
    await store(bob, path, "a letter that Ann has not seen");
    await api(bob, "Delete", { file: { path } });
    await submit(ann, "Delete for good");
    await ended(ann, /Letter.txt: It has changed meanwhile/);
    assert.deepEqual(await trashOf("/team/Drafts/"), ["Letter.txt"]);
  },

  async "an emptied bucket with versions can be deleted"() {
    await api(ann, "CreateBucket", { name: "versioned" });
    await api(ann, "SetBucket", { name: "versioned", versioning: "VERSIONING_ON" });
    await store(ann, "/versioned/a", "a");
    const deleteBucket = () =>
      ann.evaluate(async () => (await import("/assets/files/operations/delete-bucket.js")).deleteBucket("versioned"));
    await assert.rejects(deleteBucket(), /still has files/);
    await api(ann, "Delete", { file: { path: "/versioned/a" } });
    const [isGone] = await Promise.all([deleteBucket(), submit(ann, "Empty trash and delete")]);
    assert(isGone);
    await assert.rejects(api(ann, "GetBucket", { name: "versioned" }));
  },

  async "an upload shows its rate, pauses, and asks before it is canceled"() {
    const uploads = tray(bob, "Uploads");
    const film = localFile("Harbour film.bin", randomBytes(33 << 20));
    await visit(bob, "files/team/Inbox/");
    await holdAfter(bob, "&part=", 1);
    await upload(bob, "Upload files", [film, localFile("Offer.txt", "another offer")]);
    await sees(uploads, /iB\/s · .* left/);
    await sees(uploads, "1 file already there");
    await checkBoth(bob, "uploads");
    await button(uploads, "Cancel uploads").click();
    await check(bob, "cancel-uploads");
    await submit(bob, "Keep uploading");

    await button(uploads, "Pause uploads").click();
    let sent = 0;
    bob.on("request", (request) => {
      if (request.method() === "PUT") sent++;
    });
    await bob.evaluate("release()");
    await sees(uploads, "Paused");
    await check(bob, "paused");
    assert.equal(sent, 0);
    await button(uploads, "Resume uploads").click();
    await button(uploads, "Keep both").click();
    await sees(uploads, "2 files uploaded");
    assert.equal(await cat("/team/Inbox/Offer (2).txt"), "another offer");
    await dfsctl("get", "dfs://team/Inbox/Harbour film.bin", "back.bin");
    assert(readFileSync("back.bin").equals(readFileSync(film)));

    await upload(bob, "Upload files", "Offer.txt");
    await sees(uploads, "1 file already there");
    await dfsctl("put", localFile("later.txt", "later offer"), "dfs://team/Inbox/Offer.txt");
    // It asks again, because this is not the file that it has asked about.
    await button(uploads, "Replace").click();
    await button(uploads, "Skip").click();
    assert.equal(await cat("/team/Inbox/Offer.txt"), "later offer");
    await sees(uploads, "1 file skipped");
    await sees(uploads, "Offer.txt");
    await button(uploads, "Close uploads").click();
  },
});
