// Ann shares a bucket and its folders. Nobody gets more than she meant to give, and Bob can destroy nothing.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import {
  administrator,
  api,
  button,
  check,
  DESKTOP,
  dfsctl,
  journey,
  json,
  localFile,
  menuItem,
  newUser,
  PASSWORD,
  PHONE,
  region,
  row,
  sees,
  store,
  submit,
  tab,
  visit,
} from "./harness.mjs";

const admin = await administrator();
const ann = await newUser(admin, "ann");
const bob = await newUser(admin, "bob");
await admin.close();
await api(ann, "CreateBucket", { name: "team" });
await store(ann, "/team/plan.txt", "first");
await dfsctl("put", localFile("plan.txt", "second"), "dfs://team/plan.txt");

const webUrl = await ann.evaluate(async () => (await import("/assets/lib/api.js")).options.webUrl.replace(/\/+$/, ""));
const CURL = [
  "-sS",
  "-o",
  "/dev/null",
  "-w",
  "%{http_code}",
  "--cacert",
  `${dirname(process.env.DFSCTL_CONFIG)}/ca.pem`,
];
/** Whether a visitor without an account gets it. */
const isOpen = (path) => execFileSync("curl", [...CURL, webUrl + path]).toString() === "200";
const people = async () => (await json("bucket", "show", "team")).permissions.map(({ name, access }) => [name, access]);
const newLink = async (page, path) =>
  (await api(page, "NewLink", { path, lifetimeMs: 0, password: "", maxUses: 0 })).urlPath;

async function add(name, level) {
  await tab(ann, "People").click();
  await submit(ann, "Add", { "User or group": name, Access: { label: level } });
}

async function choose(page, name, action) {
  await button(page, `Actions for ${name}`).click();
  await menuItem(page, action).click();
}

await journey({
  async "an editor restores, and cannot purge"() {
    await visit(ann, "files/team/");
    await button(ann, "Share").click();
    await add("bob", "Can edit");
    await button(ann, "Remove bob").waitFor();
    await ann.keyboard.press("Escape");
    const file = { path: "/team/plan.txt" };
    const { version } = (await api(bob, "ListVersions", { file })).versions.at(-1);
    await assert.rejects(api(bob, "Delete", { file: { ...file, version } }), /may not purge/);
    await assert.rejects(api(bob, "Delete", { file, purge: true }), /may not purge/);
    assert.deepEqual(await people(), [["bob", "edit"]]);
    await api(bob, "Delete", { file });
    await visit(bob, "trash/team/");
    await button(bob, "Restore plan.txt").click();
    await sees(bob, "The trash is empty");
    await visit(bob, "file/team/plan.txt?tab=versions");
    await button(bob, "Restore").last().click();
    await sees(bob, "Version restored");
    assert.equal(await dfsctl("cat", "dfs://team/plan.txt"), "first");
  },

  async "the levels are those of dfsctl, also for keys"() {
    await visit(ann, "keys");
    for (const level of ["read", "write", "edit", "manage"]) {
      await button(ann, "New S3 key").click();
      await submit(ann, "Create", { Label: level, Access: { label: `Can ${level}` }, "Your current": PASSWORD });
      await sees(ann, "cannot be shown again");
      await submit(ann, "Close");
    }
    const keys = (await json("s3key", "ls", "--user", "ann")).s3_keys;
    assert.deepEqual(keys.map(({ access }) => access).sort(), ["edit", "manage", "read", "write"]);
    assert(keys.every(({ label, access }) => label === access));
    // A permission with `history` keeps that right, and shows it.
    await api(ann, "CreateS3Key", { label: "older", actions: 31, current: PASSWORD });
    await ann.reload();
    await sees(row(ann, "older"), "purge versions");
  },

  async "sharing one file or folder never opens the bucket"() {
    await store(ann, "/team/Public/flyer.txt", "flyer");
    await store(ann, "/team/flyer.txt", "flyer");
    await visit(ann, "files/team/");
    await choose(ann, "Public", "Share");
    await add(" everyone ", "Can view");
    await sees(ann, "A folder cannot be public");
    await add("authenticated", "Can view");
    await sees(ann, "Share with all users?");
    await submit(ann, "Cancel");
    await submit(ann, "Close");
    assert.deepEqual((await api(ann, "ListFolderGrants", { path: "/team/" })).grants, []);

    await ann.setViewportSize(PHONE);
    await choose(ann, "flyer.txt", "Share");
    await submit(ann, "Create link");
    assert(isOpen(`${new URL(await ann.getByLabel("Share link").inputValue()).pathname}/flyer.txt`));
    await tab(ann, "People").click();
    await submit(ann, "Share its bucket");
    await ann.getByRole("dialog", { name: "Share team" }).waitFor();
    await ann.getByLabel("User or group").fill("everyone");
    await ann.keyboard.press("Enter");
    await sees(ann, "Make the whole bucket team public?");
    await check(ann);
    await submit(ann, "Cancel");
    await submit(ann, "Close");
    await ann.setViewportSize(DESKTOP);
    assert.deepEqual(await people(), [["bob", "edit"]]);
    assert(!isOpen("/b/team/plan.txt"));
  },

  async "a bucket becomes public after a question, and private again"() {
    await button(ann, "Share").click();
    await add("everyone", "Can view");
    await sees(ann, "Make the whole bucket team public?");
    assert(!isOpen("/b/team/plan.txt"));
    await submit(ann, "Make the whole bucket public");
    await sees(ann, "This bucket is public");
    assert(isOpen("/b/team/plan.txt"));
    await visit(ann, "exposed");
    await button(region(ann, "Public"), "Make private: team").click();
    await button(ann, "Make private").click();
    await sees(ann, "No longer shared with everyone");
    assert(!isOpen("/b/team/plan.txt"));
  },

  async "the page Shared and the marks show what a policy allows on a condition, or to one user"() {
    await api(ann, "CreateBucket", { name: "office" });
    for (const path of ["/office/Plans/a.txt", "/office/Pay/b.txt"]) await store(ann, path, "x");
    const allow = (Principal, folder, more) => ({
      Effect: "Allow",
      Principal,
      Action: ["s3:GetObject", "s3:DeleteObject"],
      Resource: `arn:aws:s3:::office/${folder}/*`,
      ...more,
    });
    const Statement = [
      allow("*", "Plans", { Condition: { IpAddress: { "aws:SourceIp": "127.0.0.0/8" } } }),
      allow({ AWS: "arn:aws:iam:::user/bob" }, "Pay"),
    ];
    const policy = { name: "office", setting: "ACCESS_SETTING_POLICY" };
    await api(ann, "SetBucketAccess", { ...policy, policy: JSON.stringify({ Statement }) });
    assert(isOpen("/b/office/Plans/a.txt"));
    await visit(ann, "exposed");
    await ann.reload();
    await sees(region(ann, "Public"), "Read, delete on a condition");
    await sees(region(ann, "Public"), "depending on aws:SourceIp");
    await sees(region(ann, "By policies and ACLs"), "Allow in statement 2 of the bucket policy");
    // A block would not end it.
    assert.equal(await region(ann, "Public").getByRole("button").count(), 0);
    await check(ann, "conditional");
    await visit(ann, "files/office/");
    await row(ann, "Plans").getByRole("img", { name: "Public: read, delete on a condition" }).waitFor();
    assert.equal(await row(ann, "Pay").locator(".mark").count(), 0);
    await api(ann, "SetBucketAccess", policy);
  },

  async "the dialog says when a share link gives away requested files"() {
    await api(ann, "CreateBucket", { name: "jobs" });
    await store(ann, "/jobs/Applications/a.txt", "a");
    await newLink(ann, "/jobs/");
    await visit(ann, "files/jobs/");
    await choose(ann, "Applications", "Share");
    await tab(ann, "Request files").click();
    await sees(ann, "Anyone with the share link to jobs can see the files that visitors send to Applications");
    const inbox = {
      path: "/jobs/Applications/",
      lifetimeMs: 0,
      password: "",
      maxUses: 0,
      upload: { maxBytes: 9, maxFiles: 1 },
    };
    await assert.rejects(api(ann, "NewLink", inbox), /could read what visitors send/);
    await ann.getByLabel("Let them read what visitors send").check();
    await submit(ann, "Create upload link");
    await ann.getByLabel("Upload link").waitFor();
    await tab(ann, "Link").click();
    await sees(ann, "A link made here also gives the files that visitors send to Applications");
    await check(ann, "requested-and-linked");
    await submit(ann, "Close");
  },

  async "the links of a folder that is renamed, moved or deleted do not give the next of its name"() {
    const ways = {
      async renamed() {
        await choose(bob, "renamed", "Rename");
        await submit(bob, "Rename", { "New name": "archive" });
      },
      async moved() {
        await choose(bob, "moved", "Move");
        await submit(bob, "archive");
        await submit(bob, "Move here");
        // The links of `renamed` have followed it there.
        await button(bob, "Move anyway").click();
      },
      async deleted() {
        await choose(bob, "deleted", "Delete");
        await submit(bob, "Delete");
      },
    };
    const whole = await newLink(ann, "/team/");
    for (const [folder, change] of Object.entries(ways)) {
      await store(ann, `/team/${folder}/inner/a`, "shared");
      const [outer, inner] = [await newLink(bob, `/team/${folder}/`), await newLink(ann, `/team/${folder}/inner/`)];
      const paths = [`${outer}/inner/a`, `${inner}/a`, `${whole}/${folder}/inner/a`];
      assert.deepEqual(paths.map(isOpen), [true, true, true]);
      await visit(bob, "files/team/");
      await change();
      await sees(bob, { renamed: "Renamed to archive", moved: "1 file moved", deleted: "2 share links ended" }[folder]);
      await button(bob, "Dismiss").click();
      const follows = folder !== "deleted";
      assert.deepEqual(paths.map(isOpen), [follows, follows, false]);
      await store(ann, `/team/${folder}/inner/b`, "private");
      assert.deepEqual([`${outer}/inner/b`, `${inner}/b`, `${whole}/${folder}/inner/b`].map(isOpen), [
        false,
        false,
        true,
      ]);
    }
  },

  async "a rename that is given up leaves the links"() {
    const kept = await newLink(ann, "/team/renamed/");
    await choose(bob, "renamed", "Rename");
    await submit(bob, "Rename", { "New name": "moved" });
    await button(bob, "Keep both").waitFor();
    await submit(bob, "Close");
    assert(isOpen(`${kept}/inner/b`));
  },

  async "links that cannot be ended are named"() {
    await bob.route("**/api/EndFolderLinks", (route) => route.abort());
    await choose(bob, "renamed", "Delete");
    await submit(bob, "Delete");
    await sees(bob, "A share link to /team/renamed/ may stay");
    await check(bob);
  },
});
