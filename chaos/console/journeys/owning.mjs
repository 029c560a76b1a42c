// Sharing means what its dialog says. Ann owns, Bob edits, Carla views, and visitors have links.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import {
  api,
  button,
  check,
  checkBoth,
  dfsctl,
  gone,
  journey,
  json,
  link,
  localFile,
  menuItem,
  putFiles,
  recipient,
  region,
  row,
  sees,
  shareLink,
  store,
  submit,
  tab,
  team,
  upload,
  visit,
} from "./harness.mjs";

const DAY_MS = 86_400_000;
const INBOX = { upload: { maxBytes: 1 << 20, maxFiles: 5 } };

const { admin, owner: ann, editor: bob, viewer: carla } = await team();
const visitor = await recipient("about:blank");

/** The heading that a visitor gets. */
async function opened(url) {
  await visitor.goto(url);
  return visitor.getByRole("heading", { level: 1 }).innerText();
}
const isDead = async (url) => assert.equal(await opened(url), "There is nothing here");

async function choose(page, folder, name, action) {
  await visit(page, `files${folder}`);
  await page.reload();
  await button(page, `Actions for ${name}`).click();
  await menuItem(page, action).click();
}

async function rename(page, folder, name, to) {
  await choose(page, folder, name, "Rename");
  await submit(page, "Rename", { "New name": to });
  await sees(page, `Renamed to ${to}`);
}

const grants = async (bucket) =>
  (await json("share", "grants", `dfs://${bucket}/`)).grants.map(({ path, name }) => `${name} ${path}`);
const replace = (path, content) => dfsctl("put", localFile("new.txt", content), `dfs:/${path}`);

await journey({
  async "an editor finds nothing of what the owner has moved away, and no private draft"() {
    await api(ann, "CreateBucket", { name: "payroll", policy: { target: 1 }, versioning: "VERSIONING_ON" });
    await store(ann, "/payroll/Current/salaries.txt", "secret");
    await rename(ann, "/payroll/", "Current", "2026");
    await store(ann, "/payroll/Current/", "");
    await api(ann, "ShareFolder", { path: "/payroll/Current/", with: "bob", actions: 79 });
    await visit(bob, "trash/payroll/Current/");
    await sees(bob, "The trash is empty");
    assert.doesNotMatch(await bob.locator("main").innerText(), /salaries/);
    assert.equal((await api(bob, "RestorePath", { path: "/payroll/Current/" })).restored, 0);

    await api(ann, "CreateBucket", { name: "desk", policy: { target: 1 } });
    await store(ann, "/desk/offer.txt", "what we really think");
    await replace("/desk/offer.txt", "polite");
    await store(ann, "/desk/Out/", "");
    await api(ann, "ShareFolder", { path: "/desk/Out/", with: "bob", actions: 79 });
    await api(ann, "Rename", { from: "/desk/offer.txt", to: "/desk/Out/offer.txt" });
    const versions = async (page) =>
      (await api(page, "ListVersions", { file: { path: "/desk/Out/offer.txt" } })).versions;
    assert.deepEqual([(await versions(ann)).length, (await versions(bob)).length], [2, 1]);
  },

  async "the owner ends a viewer's link, and removing the viewer ends hers for good"() {
    await store(ann, "/team/plan.txt", "plan");
    const first = await shareLink(carla, "/team/plan.txt");
    assert.equal(await opened(first), "plan.txt");
    await visit(bob, "exposed");
    await sees(bob, "Only its maker, or who manages the bucket, can end it");
    await visit(ann, "exposed");
    await button(region(ann, "Links"), "End link: plan.txt").click();
    await button(ann, "End link").click();
    await sees(ann, "Link ended");
    await isDead(first);

    const second = await shareLink(carla, "/team/plan.txt");
    for (const actions of [0, 3]) await api(ann, "ShareBucket", { bucket: "team", with: "carla", actions });
    await isDead(second);
  },

  async "a bucket and the cluster say who makes links, and demand an expiry and a password"() {
    await api(ann, "CreateBucket", { name: "legal", policy: { target: 1 } });
    await store(ann, "/legal/deed.txt", "deed");
    await api(ann, "ShareBucket", { bucket: "legal", with: "carla", actions: 3 });
    await visit(ann, "settings/legal/?tab=access");
    await button(ann, "Change rules").click();
    await checkBoth(ann, "link-rules");
    await submit(ann, "Save", { "Who may": { label: "Only the owner" }, "Longest lifetime": "3" });
    await sees(ann.locator("main"), "3 days");
    await visit(admin, "users");
    await button(admin, "Change rules").click();
    await admin.getByLabel("Each link needs a password").check();
    await submit(admin, "Save");
    await sees(admin.locator("main"), /^Required$/);

    await visit(carla, "files/legal/");
    await button(carla, "Actions for deed.txt").click();
    await menuItem(carla, "Download").waitFor();
    assert.equal(await menuItem(carla, "Share").count(), 0);
    await carla.keyboard.press("Escape");
    await assert.rejects(shareLink(carla, "/legal/deed.txt", { lifetimeMs: DAY_MS, password: "open sesame" }));

    await choose(ann, "/legal/", "deed.txt", "Share");
    await ann.getByPlaceholder("Required").waitFor();
    assert.deepEqual(await ann.getByLabel("Expires").locator("option").allTextContents(), [
      "In 1 day",
      "In 3 days, the longest allowed",
    ]);
    await submit(ann, "Create link", { Password: "open sesame" });
    assert.equal(await opened(await ann.getByLabel("Share link").inputValue()), "This link needs a password");
    await submit(ann, "Close");
    await dfsctl("share", "policy", "--cluster", "--password", "optional");
  },

  async "shares end with their folder, whoever deletes it"() {
    await store(ann, "/team/Weekly/old.txt", "a");
    await choose(ann, "/team/", "Weekly", "Share");
    await tab(ann, "Link").click();
    await submit(ann, "Create link");
    const weekly = await ann.getByLabel("Share link").inputValue();
    await submit(ann, "Close");
    await api(ann, "Delete", { file: { path: "/team/Weekly/old.txt" } });
    assert.equal(await opened(weekly), "Weekly", "a folder that was shared in the console can be emptied");

    await store(ann, "/team/Old/a.txt", "a");
    await api(ann, "ShareFolder", { path: "/team/Old/", with: "carla", actions: 15 });
    const url = await shareLink(ann, "/team/Old/");
    // Key by key, as S3 tools do.
    for (const { file } of (await api(ann, "List", { bucket: "team", prefix: "Old/" })).entries)
      await api(ann, "Delete", { file: { path: file.path } });
    await store(ann, "/team/Old/private.txt", "private");
    await isDead(url);
    assert.deepEqual(await grants("team"), []);
  },

  async "a restore to a moment ends the shares of the folders that it empties, and only those"() {
    await api(ann, "CreateBucket", { name: "site", policy: { target: 1 }, versioning: "VERSIONING_ON" });
    await store(ann, "/site/Www/z.txt", "old");
    await sleep(20);
    const at = Date.now();
    await sleep(20);
    // The file that comes back is a page behind those that go.
    await putFiles("/site/Www/", Object.fromEntries(Array.from({ length: 1000 }, (_, number) => [`a/${number}`, ""])));
    await store(ann, "/site/New/a.txt", "new");
    await store(ann, "/site/Www/b.txt", "new");
    await dfsctl("rm", "dfs://site/Www/z.txt");
    for (const folder of ["Www", "Www/a", "New"])
      await dfsctl("share", "grant", `dfs://site/${folder}/`, "bob", "--read");
    await visit(ann, `history/site/?at=${at}`);
    await button(ann, "Restore to this moment").click();
    await ann.getByLabel("Delete what did not exist then").check();
    // The grant is newer than the deletion of z.txt.
    await sees(ann.getByRole("dialog").locator(".readers"), "bob");
    await submit(ann, "Restore anyway");
    await sees(ann, "1 file restored, 1,002 newer files deleted");
    assert.deepEqual(await grants("site"), ["bob /site/Www/"]);
    await sees(ann, "The access of bob to /site/New/ has ended");
    await button(ann, "Dismiss").click();
  },

  async "a saved public access block changes only what was ticked"() {
    await api(ann, "CreateBucket", { name: "leaflets", policy: { target: 1 } });
    await visit(ann, "settings/leaflets/?tab=policy");
    const change = async (label, isOn) => {
      await button(region(ann, "Block public access"), "Change").click();
      await ann.getByLabel(label).setChecked(isOn);
      await submit(ann, "Save");
      if (!isOn) {
        await ann.getByLabel("I understand").check();
        await submit(ann, "Save");
      }
      await sees(region(ann, "Block public access").locator("dl > div", { hasText: label }), isOn ? /On$/ : /Off$/);
      return api(ann, "GetBucketAccess", { name: "leaflets", setting: "ACCESS_SETTING_PUBLIC_ACCESS_BLOCK" });
    };
    // As part of the block, it would close the bucket's publications.
    assert((await change("Refuse new public policies", true)).ignoresListsByDefault);
    assert((await change("Refuse new public policies", false)).ignoresListsByDefault);
    await change("Refuse new public policies", true);
    assert(!(await change("Ignore public ACLs", false)).block.ignoreLists);
  },

  async "both pages of an upload link say who will be able to read"() {
    await api(ann, "CreateBucket", { name: "club", policy: { target: 1 } });
    await store(ann, "/club/Forms/", "");
    const url = await shareLink(ann, "/club/Forms/", INBOX);
    const says = async (text) => {
      await visitor.goto(url);
      await sees(visitor, text);
    };
    await says("Whoever has access to it can read them");
    await choose(ann, "/club/", "Forms", "Share");
    await tab(ann, "Link").click();
    await submit(ann, "Create link");
    await sees(ann, "could read what visitors send");
    await says("Whoever has access to it can read them");
    await ann.getByLabel("Let them read what visitors send").check();
    await submit(ann, "Create link");
    await ann.getByLabel("Share link").waitFor();
    await submit(ann, "Close");
    await says("Anyone who has a share link to that folder");
    const [grant, mutation] = [{ path: "/club/Forms/", with: "authenticated", actions: 3 }, { allowShared: true }];
    await assert.rejects(api(ann, "ShareFolder", grant), /could read what visitors send/);
    await api(ann, "ShareFolder", { ...grant, mutation });
    await says("Every user of this server");
    const statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::club/*.pdf" };
    const policy = localFile("policy.json", JSON.stringify({ Version: "2012-10-17", Statement: [statement] }));
    await dfsctl("bucket", "policy", "club", "--set", policy, "--allow-shared");
    await says("anyone can read what you send");
    await dfsctl("bucket", "policy", "club", "--clear");
    await api(ann, "ShareBucket", { bucket: "club", with: "everyone", actions: 3, mutation });
    await says("anyone can read what you send");
    await checkBoth(visitor, "public-inbox");
    await choose(ann, "/club/", "Forms", "Share");
    await tab(ann, "Request files").click();
    await sees(ann, "Forms is public: anyone, without logging in, will be able to read what visitors send");
    await checkBoth(ann, "public-request");
    await submit(ann, "Close");
  },

  async "an upload link has a title and asks for a name, and its files are a visitor's"() {
    await store(ann, "/team/Jobs/", "");
    await choose(ann, "/team/", "Jobs", "Share");
    await tab(ann, "Request files").click();
    await ann.getByText("Label and page").click();
    for (const name of ["Show visitors my name", "Ask visitors for their name"]) await ann.getByLabel(name).check();
    await checkBoth(ann, "link-details");
    await submit(ann, "Create upload link", { Label: "Newspaper ad", Title: "Apply here" });
    assert.equal(await opened(await ann.getByLabel("Upload link").inputValue()), "Apply here");
    await sees(visitor, "a folder of ann");
    assert.doesNotMatch(await visitor.locator("body").innerText(), /Newspaper/);
    await visitor.getByLabel("Your name").fill("Zoë/Li");
    await upload(visitor, "Choose files", localFile("cv.txt", "cv"));
    await sees(visitor, "1 file sent");
    await checkBoth(visitor, "named");

    await button(ann, "Change link: Newspaper ad").click();
    const links = ann.getByRole("list", { name: "Existing links" });
    await links.getByLabel("Label").fill("Poster");
    await links.getByLabel("Expires").selectOption({ label: "Never" });
    await check(ann, "link-change");
    await button(links, "Save").click();
    await sees(links, "No expiry");
    await sees(links, "Poster");
    await submit(ann, "Close");

    await visit(ann, `file/team/Jobs/${encodeURIComponent("Zoë Li - cv.txt")}`);
    await sees(ann, "a visitor of ann's link");
    await store(ann, "/team/Jobs/own.txt", "own");
    await visit(ann, "activity/team/Jobs/");
    await sees(ann, /^A visitor of ann's link \w+ Zoë Li - cv\.txt/);
    await sees(ann, /^ann \w+ own\.txt/);
    const { version } = await json("stat", "dfs://team/Jobs/Zoë Li - cv.txt");
    const changes = await dfsctl("watch", "--once", "--after", String(version - 1), "dfs://team/Jobs/");
    assert.match(changes, /cv\.txt +\(write by a visitor of ann's link\)\n.*own\.txt +\(write by ann\)/);
    await api(ann, "ShareFolder", { path: "/team/Jobs/", with: "carla", actions: 79 });
    await visit(admin, "audit");
    await sees(
      row(admin, "cv.txt")
        .getByRole("cell")
        .filter({ hasText: /^a visitor/ }),
      "a visitor of ann's link",
    );
    await sees(row(admin, "Change who has a folder").first(), /\bedit\b/);
  },

  async "links and people follow a rename, and its Undo"() {
    await store(ann, "/team/Trip/map.txt", "map");
    await api(ann, "ShareFolder", { path: "/team/Trip/", with: "carla", actions: 15 });
    const [folder, file] = [await shareLink(ann, "/team/Trip/"), await shareLink(ann, "/team/Trip/map.txt")];
    await rename(bob, "/team/Trip/", "map.txt", "route.txt");
    assert.equal(await opened(file), "route.txt");
    await rename(bob, "/team/", "Trip", "Lisbon");
    await button(bob, "Undo").click();
    await sees(bob, "1 file moved back");
    await link(bob, "Trip").waitFor();
    assert.deepEqual([await opened(folder), await opened(file)], ["Trip", "route.txt"]);
    await rename(bob, "/team/", "Trip", "Porto");
    assert.deepEqual([await opened(folder), await opened(file)], ["Porto", "route.txt"]);
    assert((await grants("team")).includes("carla /team/Porto/"));

    await choose(bob, "/team/", "Porto", "Delete");
    await submit(bob, "Delete");
    await sees(bob, "The link of ann to /team/Porto/ has ended");
    await sees(bob, "The access of carla to /team/Porto/ has ended");
    await checkBoth(bob, "ended");
    await button(bob, "Dismiss").click();
    await isDead(folder);
  },

  async "dfsctl mv keeps links if asked, names those that end, and rm can keep a folder shared"() {
    await store(ann, "/team/Docs/a.txt", "a");
    const [folder, file] = [await shareLink(ann, "/team/Docs/"), await shareLink(ann, "/team/Docs/a.txt")];
    const ended = ({ ended_links }) => ended_links.map(({ user, path }) => `${user} ${path}`);
    assert.deepEqual(ended(await json("mv", "--keep-links", "dfs://team/Docs/a.txt", "dfs://team/Docs/b.txt")), []);
    assert.deepEqual(ended(await json("mv", "-r", "--keep-links", "dfs://team/Docs", "dfs://team/Papers")), []);
    assert.deepEqual([await opened(folder), await opened(file)], ["Papers", "b.txt"]);
    const renamed = await json("mv", "dfs://team/Papers/b.txt", "dfs://team/Papers/c.txt");
    assert.deepEqual(ended(renamed), ["ann /team/Papers/b.txt"]);
    await isDead(file);

    assert.deepEqual(ended(await json("rm", "-r", "--keep-shared", "dfs://team/Papers/")), []);
    await store(ann, "/team/Papers/d.txt", "d");
    assert.equal(await opened(folder), "Papers");
    assert.deepEqual(ended(await json("rm", "-r", "--dry-run", "dfs://team/Papers/")), ["ann /team/Papers/"]);
    const removed = await json("rm", "-r", "dfs://team/Papers/");
    assert.deepEqual([ended(removed), removed.kept_links], [["ann /team/Papers/"], []]);
    await isDead(folder);
  },

  async "dfsctl lists and ends the links of others in a bucket, and changes one's own"() {
    await store(ann, "/team/Press/logo.txt", "logo");
    const url = await shareLink(carla, "/team/Press/logo.txt");
    const [listed] = (await json("share", "ls", "dfs://team/Press/")).links;
    assert.deepEqual([listed.user, listed.path], ["carla", "/team/Press/logo.txt"]);
    await dfsctl("share", "rm", listed.link_id);
    await isDead(url);
    const own = await json("share", "dfs://team/Press/", "--label", "Radio", "--title", "Press kit");
    assert.equal(await opened(own.url), "Press kit");
    const changed = await json("share", "set", own.link_id, "--expires", "1d");
    assert(changed.label === "Radio" && changed.expires_at < own.expires_at);
    const { entries } = await json("find", "dfs://", "*.TXT", "lógo");
    assert.deepEqual(
      entries.map(({ path }) => path),
      ["dfs://team/Press/logo.txt"],
    );
    assert.deepEqual((await json("find", "--exact", "dfs://team/", "lógo")).entries, []);
    const [found, cursors] = [[], []];
    do {
      const page = await json("find", "dfs://", ".txt", "--limit", "2", ...cursors.slice(-1));
      found.push(...page.entries);
      cursors.push(page.next_cursor && `--cursor=${page.next_cursor}`);
    } while (cursors.at(-1));
    assert.deepEqual(found, (await json("find", "dfs://", ".txt")).entries);
  },

  async "the owner sees a colleague's link while its file is deleted, and a title hides no name"() {
    await api(ann, "CreateBucket", { name: "press", policy: { target: 1 }, versioning: "VERSIONING_ON" });
    await api(ann, "ShareBucket", { bucket: "press", with: "carla", actions: 3 });
    await store(ann, "/press/run.exe", "run");
    assert.equal(
      await opened(await shareLink(carla, "/press/run.exe", { details: { title: "Invoice.pdf" } })),
      "Invoice.pdf",
    );
    await sees(visitor, /^run\.exe/);
    await dfsctl("rm", "dfs://press/run.exe");
    assert.match(await dfsctl("share", "ls", "dfs://press/"), /run\.exe +carla .* suspended/);
    await visit(ann, "exposed");
    await ann.reload();
    await sees(region(ann, "Suspended links"), "run.exe");
    await checkBoth(ann, "suspended");
    await assert.rejects(dfsctl("share", "rm", "dfs://press/run.exe"), /you have no link for .*by its id/s);
  },

  async "dfsctl fits a link's default lifetime to the policy, and tells a move from a deletion"() {
    await api(ann, "CreateBucket", { name: "brief", policy: { target: 1 }, versioning: "VERSIONING_ON" });
    await store(ann, "/brief/a.txt", "a");
    await dfsctl("share", "policy", "brief", "--max-lifetime", "3d");
    const { created_at, expires_at } = await json("share", "dfs://brief/a.txt");
    assert.equal(Math.round((Date.parse(expires_at) - Date.parse(created_at)) / DAY_MS), 3);
    await dfsctl("mv", "dfs://brief/a.txt", "dfs://brief/b.txt");
    assert.match(await dfsctl("ls", "--deleted", "dfs://brief/"), /a\.txt +\(moved\)/);
  },

  async "a bucket can be deleted although moved files have left versions, which its trash does not list"() {
    await api(ann, "CreateBucket", { name: "leftovers", policy: { target: 1 }, versioning: "VERSIONING_ON" });
    await store(ann, "/leftovers/a.txt", "a");
    await api(ann, "Rename", { from: "/leftovers/a.txt", to: "/leftovers/b.txt" });
    await api(ann, "Delete", { file: { path: "/leftovers/b.txt" }, purge: true });
    await visit(ann, "trash/leftovers/");
    await sees(ann, "The trash is empty");
    await visit(ann, "settings/leftovers/");
    await button(ann, "Delete bucket").click();
    await ann.getByRole("dialog").getByRole("textbox").fill("leftovers");
    await submit(ann, "Delete");
    await button(ann, "Empty trash and delete").click();
    await sees(ann, "Bucket leftovers deleted");
  },

  async "Trash and History lead to a folder's former name"() {
    for (const name of ["kept", "lost"]) await store(ann, `/team/Minutes/${name}.txt`, name);
    await api(ann, "Delete", { file: { path: "/team/Minutes/lost.txt" } });
    await rename(bob, "/team/", "Minutes", "Oops");
    await visit(ann, "history/team/Oops/");
    await sees(ann, /This folder was team\/Minutes until .*, when bob moved or renamed it/);
    await checkBoth(ann, "former");
    await link(ann, "team/Minutes").click();
    await ann.getByRole("heading", { name: "Minutes" }).waitFor();
    await visit(ann, "trash/team/Oops/");
    await link(ann, "team/Minutes").click();
    await button(ann, "Restore lost.txt").waitFor();
    await gone(button(ann, "Restore kept.txt"));
  },
});
