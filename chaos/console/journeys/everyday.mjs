// What people do without thinking: double clicks, reloads, renames under an open editor, and values as they have them at hand.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import {
  api,
  button,
  check,
  checkBoth,
  dfsctl,
  gone,
  journey,
  kill,
  link,
  localFile,
  menuItem,
  newPage,
  newUser,
  origin,
  PASSWORD,
  putFiles,
  recipient,
  row,
  sees,
  shareLink,
  start,
  submit,
  team,
  upload,
  visit,
} from "./harness.mjs";

const { admin, owner: ann, editor: bob, viewer: carla } = await team();
await carla.close();

const dialog = (page) => page.getByRole("dialog");
const cat = (path) => dfsctl("cat", `dfs:/${path}`);
const overwrite = (path, content) => dfsctl("put", "-q", localFile("content", content), `dfs:/${path}`);
const names = async (bucket, prefix) =>
  (await api(ann, "List", { bucket, prefix })).entries.map(({ file }) => file.path.slice(bucket.length + 2));
/** Time for the request of a second click, which must not come. */
const settle = (page) => page.waitForTimeout(1000);

async function edit(page, path, text) {
  await visit(page, `file${path}`);
  await button(page, "Edit").click();
  await page.getByLabel("Text", { exact: true }).fill(text);
}

async function saved(page, action = "Save") {
  await button(page, action).click();
  await button(page, "Edit").waitFor();
}

const folderPolicy = (bucket, folder, more = {}) =>
  JSON.stringify({
    Version: "2012-10-17",
    Statement: [
      {
        Effect: "Allow",
        Action: ["s3:GetObject", "s3:PutObject"],
        Resource: `arn:aws:s3:::${bucket}/${folder}/*`,
        ...more,
      },
      {
        Effect: "Allow",
        Action: "s3:ListBucket",
        Resource: `arn:aws:s3:::${bucket}`,
        Condition: { StringLike: { "s3:prefix": `${folder}/*` } },
        ...more,
      },
    ],
  });

await journey({
  async "links are listed newest first, and only its own end takes a new address away"() {
    await putFiles("/team/links/", { "a.txt": "a" });
    const labels = ["first", "second", "third", "fourth", "fifth"];
    for (const label of labels) await shareLink(ann, "/team/links/a.txt", { details: { label } });
    await visit(ann, "file/team/links/a.txt");
    await button(ann, "Share").click();
    await button(dialog(ann), "Create link").click();
    const address = await dialog(ann).getByLabel("Share link").inputValue();
    const rows = dialog(ann).getByRole("list", { name: "Existing links" }).getByRole("listitem");
    await rows.nth(labels.length).waitFor();
    assert.deepEqual(await rows.locator("strong").allTextContents(), labels.toReversed());
    const end = async (item) => {
      await item.getByRole("button", { name: /^End link:/ }).click();
      await button(item, "End link").click();
    };
    for (const label of labels) {
      await end(rows.filter({ hasText: label }));
      await gone(rows.filter({ hasText: label }));
      assert.equal(await dialog(ann).getByLabel("Share link").inputValue(), address);
    }
    await end(rows);
    await button(dialog(ann), "Create link").waitFor();
    await button(dialog(ann), "Close").click();
  },

  async "a double click uses one download of a limited link"() {
    await putFiles("/team/limited/", { "a.bin": "a" });
    for (const [path, control] of [
      ["/team/limited/a.bin", "Download"],
      ["/team/limited/", "Download a.bin"],
      ["/team/limited/", "Download all"],
    ]) {
      const page = await recipient(await shareLink(ann, path, { maxUses: 5, details: { label: control } }));
      await Promise.all([page.waitForEvent("download"), link(page, control).dblclick({ delay: 60 })]);
      await settle(page);
      const { links } = await api(ann, "ListLinks", {});
      assert.equal(links.find(({ details }) => details?.label === control).uses, "1", control);
      await page.close();
    }
  },

  async "a second Enter uses no further download"() {
    await putFiles("/team/pressed/", { "a.bin": "a" });
    const page = await recipient(
      await shareLink(ann, "/team/pressed/a.bin", { maxUses: 5, details: { label: "keys" } }),
    );
    await link(page, "Download").focus();
    const pressTwice = async () => {
      await page.keyboard.press("Enter", { delay: 60 });
      await page.keyboard.press("Enter");
    };
    await Promise.all([page.waitForEvent("download"), pressTwice()]);
    await settle(page);
    const { links } = await api(ann, "ListLinks", {});
    assert.equal(links.find(({ details }) => details?.label === "keys").uses, "1");
    await page.close();
  },

  async "a double click restores once, and shows no error"() {
    await putFiles("/team/twice/", { "a.txt": "old", "b.txt": "b" });
    await overwrite("/team/twice/a.txt", "new");
    await visit(ann, "file/team/twice/a.txt?tab=versions");
    await button(ann, "Restore").dblclick();
    await settle(ann);
    await sees(ann, "Version restored");
    await dfsctl("rm", "dfs://team/twice/b.txt");
    await visit(ann, "trash/team/twice/");
    await button(ann, "Restore b.txt").dblclick();
    await sees(ann, "The trash is empty");
    await settle(ann);
    assert.doesNotMatch(await ann.locator("body").innerText(), /failed|skipped/);
    assert.equal(await ann.getByRole("alert").count(), 0);
  },

  async "a download in the console leaves the page as it is"() {
    await putFiles("/team/down/", { "a.txt": "a" });
    await edit(ann, "/team/down/a.txt", "draft");
    const [file] = await Promise.all([ann.waitForEvent("download"), link(ann, "Download").click()]);
    assert.equal(readFileSync(await file.path(), "utf8"), "a");
    await saved(ann);
  },

  async "an invitation outlasts a reload, and a used one says so at once"() {
    const { urlPath } = await api(admin, "InviteUser", { user: "dana", role: "ROLE_USER" });
    const dana = await newPage(origin + urlPath);
    await sees(dana, "Welcome");
    await dana.reload();
    await dana.getByLabel("New password").fill(PASSWORD);
    await dana.getByLabel("Repeat it").fill(PASSWORD);
    await button(dana, "Save and log in").click();
    await button(dana, "Log out").waitFor();
    await dana.reload();
    await button(dana, "Log out").waitFor();
    const late = await newPage(origin + urlPath);
    await sees(late, "This invitation has ended");
    assert.equal(await late.getByLabel("New password").count(), 0);
    await checkBoth(late, "used-invitation");
    await link(late, "I have a password already").click();
    await button(late, "Log in").waitFor();
    await dana.goto("about:blank");
    await dana.goto(origin + urlPath);
    await sees(dana, "This invitation has ended");
    await dana.reload();
    await button(dana, "Log out").waitFor();
    await Promise.all([dana.close(), late.close()]);
  },

  async "a user gets to the one folder that a policy allows"() {
    await putFiles("/team/", { "reports/2026/q1.txt": "revenue", "secret.txt": "no" });
    const erik = await newUser(admin, "erik");
    for (const [name, folder] of [
      ["reports", "reports/2026"],
      // biome-ignore lint/suspicious/noTemplateCurlyInString: it is a variable of the policy
      ["homes", "home/${aws:username}"],
    ]) {
      await api(admin, "PutIamPolicy", { name, owner: "ann", document: folderPolicy("team", folder) });
      await api(admin, "AttachIamPolicy", { name, with: "erik", attached: true });
    }
    await visit(erik, "files/team/");
    await link(erik, "home/erik").waitFor();
    await checkBoth(erik, "some-folders");
    await link(erik, "reports/2026").click();
    await erik.getByText("q1.txt").click();
    await sees(erik, "revenue");
    // It has no file yet.
    await visit(erik, "files/team/home/erik/");
    await upload(erik, "Upload files", localFile("mine.txt", "mine"));
    await sees(erik, "1 file uploaded");

    await api(ann, "CreateBucket", { name: "other", policy: { target: 1 } });
    const policy = localFile(
      "policy.json",
      folderPolicy("other", "drop", { Principal: { AWS: "arn:aws:iam:::user/erik" } }),
    );
    await dfsctl("bucket", "policy", "other", "--set", policy);
    const { folders } = await api(erik, "ListSharedFolders", {});
    assert.deepEqual(
      folders.map(({ path }) => path),
      ["/other/drop/", "/team/home/erik/", "/team/reports/2026/"],
    );
    assert.deepEqual((await api(bob, "ListSharedFolders", {})).folders, []);
    await erik.close();
  },

  async "a policy for the bucket of another owner says that it allows nothing"() {
    await visit(admin, "users");
    await button(admin, "New policy").click();
    await submit(admin, "Save", { Name: "idle", Document: folderPolicy("team", "reports") });
    await sees(dialog(admin), 'allows nothing in bucket "team", which belongs to ann');
    await button(dialog(admin), "Close").click();
    await button(admin, "Actions for the policy idle").click();
    await menuItem(admin, "Users and groups").click();
    await sees(dialog(admin), "which belongs to ann");
    await button(dialog(admin), "Cancel").click();
    const warnings = async (owner) =>
      (await api(admin, "PutIamPolicy", { name: "idle", owner, document: folderPolicy("te*", "a") })).warnings;
    assert.match((await warnings("bob")).join(), /belongs to ann/);
    assert.deepEqual(await warnings("ann"), []);
  },

  async "the editor follows a renamed folder, with and without versioning"() {
    await api(ann, "CreateBucket", { name: "kept", policy: { target: 1 } });
    await api(ann, "SetBucket", { name: "kept", versioning: "VERSIONING_ON" });
    for (const bucket of ["team", "kept"]) {
      await putFiles(`/${bucket}/edit/before/`, { "a.txt": "old" });
      await edit(ann, `/${bucket}/edit/before/a.txt`, "new");
      await dfsctl("mv", "-r", "-T", `dfs://${bucket}/edit/before`, `dfs://${bucket}/edit/after`);
      await ann.waitForURL(/after\/a.txt/);
      await saved(ann);
      assert.deepEqual(await names(bucket, "edit/"), ["edit/after/a.txt"]);
      assert.equal(await cat(`/${bucket}/edit/after/a.txt`), "new");
    }
  },

  async "a draft is found under the new name, and a deleted file is made again only on request"() {
    await putFiles("/team/away/", { "a.txt": "old" });
    await edit(ann, "/team/away/a.txt", "new");
    await visit(ann, "buckets");
    await api(ann, "RenamePrefix", { from: "/team/away/", to: "/team/back/" });
    await visit(ann, "file/team/back/a.txt");
    assert.equal(await ann.getByLabel("Text", { exact: true }).inputValue(), "new");
    await dfsctl("rm", "dfs://team/back/a.txt");
    await sees(ann, "was deleted or moved");
    await button(ann, "Save").click();
    await sees(dialog(ann), "creates a new file");
    assert.deepEqual(await names("team", "back/"), []);
    await saved(ann, "Save anyway");
    assert.equal(await cat("/team/back/a.txt"), "new");
  },

  async "a draft does not go to a new file under its old name"() {
    for (const [folder, to, opened] of [
      ["first", "second", "second"],
      ["third", "fourth", "third"],
    ]) {
      await putFiles(`/team/${folder}/`, { "a.txt": "template" });
      await edit(ann, `/team/${folder}/a.txt`, "mine");
      await visit(ann, "buckets");
      await api(ann, "RenamePrefix", { from: `/team/${folder}/`, to: `/team/${to}/` });
      await putFiles(`/team/${folder}/`, { "a.txt": "template" });
      await visit(ann, `file/team/${opened}/a.txt`);
      await ann.waitForURL(new RegExp(`${to}/a.txt`));
      await saved(ann);
      assert.deepEqual([await cat(`/team/${folder}/a.txt`), await cat(`/team/${to}/a.txt`)], ["template", "mine"]);
    }
  },

  async "a save keeps the ending of each line"() {
    await putFiles("/team/endings/", { "a.txt": 'a,"x\ny"\r\nb,c\r\nd,e' });
    await edit(ann, "/team/endings/a.txt", 'a,"x\ny"\nb,C\nd,e');
    await saved(ann);
    assert.equal(await cat("/team/endings/a.txt"), 'a,"x\ny"\r\nb,C\r\nd,e');
  },

  async "the marks of a merge are saved only on request"() {
    await putFiles("/team/marks/", { "a.txt": "one\n" });
    await edit(bob, "/team/marks/a.txt", "mine\n");
    await overwrite("/team/marks/a.txt", "theirs\n");
    await button(bob, "Merge into mine").click();
    await sees(bob, "Both versions are marked");
    for (const text of [null, "mine\n=======\ntheirs\n"]) {
      if (text) await bob.getByLabel("Text", { exact: true }).fill(text);
      await button(bob, "Save").click();
      await sees(dialog(bob), "marks of a merge");
      await button(dialog(bob), "Cancel").click();
    }
    assert.equal(await cat("/team/marks/a.txt"), "theirs\n");
    await bob.getByLabel("Text", { exact: true }).fill("both\n");
    await saved(bob);
  },

  async "a save of another user that cannot be merged is not replaced"() {
    for (const [name, theirs] of Object.entries({
      latin: Buffer.from("Köln\n", "latin1"),
      wide: Buffer.from("wide\n", "utf16le"),
      large: Buffer.alloc((1 << 20) + 1, "line\n"),
    })) {
      const path = `/team/odd/${name}.txt`;
      await overwrite(path, "one\n");
      await edit(bob, path, "one\nmine\n");
      await overwrite(path, theirs);
      await sees(bob, "cannot be merged here");
      assert.equal(await button(bob, "Merge into mine").count(), 0);
      assert(await button(bob, "Save").isDisabled());
      await check(bob, "unmergeable");
      await button(bob, "Save mine as a copy").click();
      await sees(bob, `Saved as ${name} (2).txt`);
      assert.equal(await cat(`/team/odd/${name} (2).txt`), "one\nmine\n");
      assert.equal(await cat(path), theirs.toString());
    }
  },

  async "text without a byte order mark is shown in the encoding that the reader chooses"() {
    await putFiles("/team/wide/", { "a.txt": Buffer.from("Köln", "utf16le") });
    await visit(bob, "file/team/wide/a.txt");
    await bob.getByLabel("Encoding").waitFor();
    await checkBoth(bob, "no-encoding");
    await bob.getByLabel("Encoding").selectOption({ label: "Unicode (UTF-16)" });
    await sees(bob, "Köln");
  },

  async "a CORS rule is saved as browsers will ask"() {
    await visit(ann, "settings/team/");
    await link(ann, "CORS").click();
    await button(ann, "Add rule").click();
    await submit(ann, "Save", {
      Websites: "https://App.Example.com:443, http://bücher.example:80/\nhttps://a.example:8443",
      "Headers that requests": "Content-Type, Authorization",
      "Headers that scripts": "ETag Content-Length,",
    });
    await gone(dialog(ann));
    const [{ origins, headers, exposed }] = (await api(ann, "GetCors", { bucket: "team" })).rules;
    assert.deepEqual(origins, ["https://app.example.com", "http://xn--bcher-kva.example", "https://a.example:8443"]);
    assert.equal([...headers, ...exposed].join("|").toLowerCase(), "content-type|authorization|etag|content-length");
  },

  async "a quota reopens as it was typed, and a huge one is refused in the form"() {
    await visit(admin, "users");
    const open = async () => {
      await button(admin, "Actions for carla").click();
      await admin.getByRole("menuitem", { name: /quota/i }).click();
    };
    await open();
    await submit(admin, "Save", { Size: "0.01" });
    await sees(row(admin, "carla"), "of 10.2 MiB");
    await open();
    assert.equal(await dialog(admin).getByLabel("Size").inputValue(), "0.01");
    for (const label of ["Size", "Number"]) {
      await submit(admin, "Save", { [label]: "1e30" });
      assert.match(
        await dialog(admin)
          .getByLabel(label)
          .evaluate((input) => input.validationMessage),
        /less than/,
      );
    }
    assert.equal(await dialog(admin).getByRole("alert").count(), 0);
    await button(dialog(admin), "Cancel").click();
  },

  async "the upload tray shows no rate while the server is down"() {
    await visit(ann, "files/team/");
    const held = Promise.withResolvers();
    await ann.route(/\/content\?.*part=2/, (route) => held.promise.then(() => route.continue()));
    await upload(ann, "Upload files", localFile("film.bin", randomBytes(9 << 20)));
    const tray = ann.getByRole("complementary", { name: "Uploads" });
    await sees(tray, /iB\/s/);
    await kill("g1");
    held.resolve();
    try {
      await sees(tray, "Trying again");
      assert.doesNotMatch(await tray.innerText(), /B\/s|left/);
    } finally {
      await start("g1");
    }
    await sees(tray, "1 file uploaded");
  },
});
