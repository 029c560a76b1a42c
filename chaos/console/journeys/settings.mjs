// The settings of a bucket, invitations, passwords, keys, the audit log and IAM policies.
import assert from "node:assert/strict";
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
  json,
  link,
  logIn,
  menuItem,
  newPage,
  origin,
  PASSWORD,
  PHONE,
  putFiles,
  region,
  row,
  sees,
  shareLink,
  submit,
  tab,
  team,
  visit,
} from "./harness.mjs";

const { admin, owner: ann, editor: bob, viewer: carla } = await team();
const bucket = "team";
const dialog = (page) => page.getByRole("dialog");
const section = (name) => link(ann.getByRole("navigation", { name: "Bucket settings" }), name).click();

/** Confirms a warning by keyboard: its checkbox has the focus. */
async function agree(page, warning) {
  await sees(dialog(page), warning);
  await page.keyboard.press("Space");
  await page.keyboard.press("Enter");
  await gone(dialog(page).getByLabel("I understand"));
}

async function save(page, values) {
  await submit(page, "Save", values);
  await gone(dialog(page));
}

async function pick(page, label, typed, choice) {
  await page.getByRole("combobox", { name: label }).fill(typed);
  await page.getByRole("option", { name: choice }).click();
}

async function choose(name, item) {
  await button(admin, `Actions for ${name}`).click();
  await menuItem(admin, item).click();
}

async function takeInvitation() {
  const url = await admin.getByLabel("Invitation link").inputValue();
  await submit(admin, "Close");
  return url;
}

/** By keyboard. */
async function choosePassword(page, password, again = password) {
  await page.getByLabel("New password").fill(password);
  await page.getByLabel("Repeat it").fill(again);
  await page.keyboard.press("Enter");
}

async function exported(format) {
  await button(admin, "Export").click();
  const [download] = await Promise.all([admin.waitForEvent("download"), menuItem(admin, format).click()]);
  await sees(dialog(admin), `${download.suggestedFilename()} has`);
  await submit(admin, "Close");
  return readFileSync(await download.path(), "utf8");
}

await journey({
  async setup() {
    await putFiles("/team/", { "logs/monday.log": "up", "reports/2026.txt": "good", "plan.txt": "grow" });
    await putFiles("/team/", { "reports/scan.tiff": Buffer.alloc(2_500_000, "scan") });
    await api(admin, "SetQuota", { bucket, limits: { bytes: String(10 << 20) } });
  },

  async "the owner changes history and redundancy, and the others cannot"() {
    await visit(ann, "settings/team/");
    await button(region(ann, "Trash and versions"), "Change").click();
    await submit(ann, "Save", { Trash: "7", Versioning: { label: "On" } });
    await agree(ann, "not turned off again");
    await sees(region(ann, "Trash and versions"), "7 days");
    await button(region(ann, "Redundancy"), "Change").click();
    await pick(ann, "Copies or erasure code", "2+", /^2\+1/);
    await submit(ann, "Review");
    await sees(ann, "survives fewer failures");
    await submit(ann, "Convert");
    await sees(region(ann, "Redundancy"), "Erasure 2+1");
    await button(region(ann, "Compression"), "Change").click();
    await submit(ann, "Turn on");
    await sees(region(ann, "Compression"), "Compressed with zstd");
    await sees(region(ann, "Usage"), "of 10 MiB");
    await checkBoth(ann, "general");
    await section("Access");
    await sees(region(ann, "People"), "carla");
    await checkBoth(ann, "access");
    for (const page of [bob, carla]) {
      await visit(page, "settings/team/?tab=lifecycle");
      await sees(page, "Only those who manage");
      assert.equal(await page.locator("main button").count(), 0);
    }
    await check(carla, "viewer");
  },

  async "a lifecycle rule warns, and keeps other rules and fields"() {
    const rules = async () => (await api(ann, "GetLifecycle", { bucket })).rules;
    const drafts = { id: "drafts", largerThan: "1024", tags: [{ name: "kind", value: "draft" }], expireDays: 7 };
    await api(ann, "SetLifecycle", { bucket, rules: [drafts] });
    const [before] = await rules();
    await visit(ann, "settings/team/?tab=lifecycle");
    await button(ann, "Edit drafts").click();
    await api(ann, "SetLifecycle", { bucket, rules: [before, { id: "meanwhile", abortDays: 3 }] });
    await submit(ann, "Save", { "Delete files": "14" });
    await agree(ann, "tagged kind=draft: deleted after 14 days");
    await button(ann, "Add rule").click();
    await pick(ann, "Folder", "lo", "logs/");
    await submit(ann, "Save", { Name: "logs", "Delete files": "30" });
    await sees(dialog(ann), "what is stored already");
    assert.equal((await rules()).length, 2);
    const lowest = await button(dialog(ann), "Save").boundingBox();
    const frame = await dialog(ann).boundingBox();
    assert(lowest.y + lowest.height <= frame.y + frame.height, "the warning has pushed the buttons out of sight");
    await checkBoth(ann, "lifecycle-warning");
    await agree(ann, "Files in “logs/”: deleted after 30 days");
    const [edited, ...others] = await rules();
    assert.deepEqual(edited, { ...before, expireDays: 14 });
    assert.deepEqual(
      others.map(({ id }) => id),
      ["meanwhile", "logs"],
    );
    await button(ann, "Remove logs").waitFor();
    await checkBoth(ann, "lifecycle");
    await button(ann, "Remove logs").click();
    await api(ann, "SetLifecycle", { bucket, rules: [edited] });
    await submit(ann, "Remove");
    await sees(dialog(ann), "changed or removed meanwhile");
    await submit(ann, "Cancel");
  },

  async "a policy that opens files, and the end of a block, need consent"() {
    await visit(ann, "settings/team/?tab=policy");
    await button(ann, "Add policy").click();
    await submit(ann, "Save", { Policy: "{" });
    await sees(dialog(ann), "not JSON");
    const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::team/*" };
    await submit(ann, "Save", { Policy: JSON.stringify({ Statement: [Statement] }, null, 2) });
    await sees(dialog(ann), "Anyone, without logging in");
    await submit(ann, "Save");
    assert.equal((await api(ann, "GetBucket", { name: bucket })).public, false);
    await checkBoth(ann, "policy-warning");
    await agree(ann, "Anyone, without logging in");
    await sees(ann, "This bucket is public");
    await checkBoth(ann, "policy");
    await button(region(ann, "Block public access"), "Change").click();
    await ann.getByLabel("Ignore a public policy").check();
    await save(ann);
    await sees(ann, "No policy or ACL makes this bucket public");
    await sees(region(ann, "Block public access").locator("dl > div", { hasText: "Ignore a public policy" }), /^On$/);
    await button(ann, "Edit policy").click();
    await submit(ann, "Save", { Policy: "" });
    await agree(ann, "no copy of it is kept");
    await button(region(ann, "Block public access"), "Change").click();
    await ann.getByLabel("Ignore a public policy").uncheck();
    await submit(ann, "Save");
    await agree(ann, "You lift a block");
  },

  async "CORS rules and tags"() {
    const rule = { id: "site", origins: ["https://a.example"], methods: ["PUT", "GET"], exposed: ["ETag"], maxAgeS: 0 };
    await api(ann, "SetCors", { bucket, rules: [rule] });
    await visit(ann, "settings/team/?tab=cors");
    await button(ann, "Edit site").click();
    await submit(ann, "Save", { Websites: "https://b.example/app" });
    await sees(dialog(ann), "is no origin");
    await checkBoth(ann, "cors");
    await save(ann, { Websites: "https://a.example\nhttps://b.example\n" });
    const origins = ["https://a.example", "https://b.example"];
    assert.deepEqual((await api(ann, "GetCors", { bucket })).rules, [{ ...rule, origins, headers: [] }]);
    await section("Tags");
    await button(ann, "Add tag").click();
    await save(ann, { Name: "team", Value: "design" });
    await button(ann, "Add tag").click();
    await submit(ann, "Save", { Name: "team", Value: "sales" });
    await sees(dialog(ann), "has a tag of this name");
    await save(ann, { Name: "payer" });
    assert.deepEqual((await api(ann, "GetBucketTags", { bucket })).tags, { team: "design", payer: "sales" });
    await checkBoth(ann, "tags");
  },

  async "a notification rule keeps the events that an S3 tool has set"() {
    await visit(ann, "settings/team/?tab=notifications");
    await sees(ann, "no webhook that you may use");
    await gone(button(ann, "Add rule"));
    // This cluster has no webhook, so these two methods are mocked.
    const arn = "arn:dfs:sqs::thumbnails:webhook";
    const rule = {
      id: "new",
      target: "thumbnails",
      events: ["s3:ObjectCreated:Copy"],
      prefix: "",
      suffix: ".jpg",
      arn,
    };
    const queues = [{ target: "thumbnails", pendingSinceUnixMs: String(Date.now()), error: "status 502" }];
    let rules = [rule];
    await ann.route(/\/api\/[GS]etNotifications$/, (route) => {
      rules = route.request().postDataJSON().rules ?? rules;
      return route.fulfill({ json: { rules, queues, targets: ["indexer", "thumbnails"] } });
    });
    await ann.reload();
    await sees(ann, "Failing");
    await checkBoth(ann, "notifications");
    await button(ann, "Edit new").click();
    await ann.getByLabel("A file is deleted").check();
    await submit(ann, "Save");
    await agree(ann, "Whoever runs thumbnails");
    assert.deepEqual(rules, [{ ...rule, events: [...rule.events, "s3:ObjectRemoved:*"] }]);
  },

  async "Object Lock says that it never ends"() {
    await api(ann, "CreateBucket", { name: "books" });
    await visit(ann, "settings/books/?tab=lock");
    await button(ann, "Set up").click();
    const mode = { label: "Compliance: nobody can lift the lock" };
    await submit(ann, "Turn on", { "New versions": mode, "Locked for": "7", Unit: { label: "Years" } });
    await sees(dialog(ann), "For 7 years nobody can delete");
    await agree(ann, "can never be turned off");
    await sees(region(ann, "Object Lock"), "7 years");
    await checkBoth(ann, "lock");
  },

  async "fault 5: a versioned bucket is deleted once it was emptied, and not before"() {
    await api(ann, "CreateBucket", { name: "old" });
    await api(ann, "SetBucket", { name: "old", versioning: "VERSIONING_ON" });
    await putFiles("/old/", { "a.txt": "a" });
    await visit(ann, "settings/old/");
    await button(ann, "Delete bucket").click();
    await submit(ann, "Delete", { Type: "ol" });
    await sees(ann, "not the name");
    await submit(ann, "Delete", { Type: "old" });
    await sees(ann, "still has files");
    await dfsctl("rm", "dfs://old/a.txt");
    await submit(ann, "Delete");
    await submit(ann, "Empty trash and delete");
    await ann.waitForURL(/#\/buckets$/);
    await assert.rejects(api(ann, "GetBucket", { name: "old" }));
  },

  async "a deleted bucket is restored with its trash"() {
    await api(ann, "CreateBucket", { name: "regret" });
    await putFiles("/regret/", { "last-copy.txt": "a" });
    await dfsctl("rm", "dfs://regret/last-copy.txt");
    await visit(ann, "settings/regret/");
    await button(ann, "Delete bucket").click();
    await submit(ann, "Delete", { Type: "regret" });
    await sees(ann, "Deleted buckets");
    await checkBoth(ann, "deleted-buckets");
    await ann
      .getByRole("row", { name: /regret/ })
      .getByRole("button", { name: "Restore" })
      .click();
    await submit(ann, "Restore", { Name: "regained" });
    await ann.waitForURL(/#\/trash\/regained\/$/);
    await sees(ann, "last-copy.txt");
  },

  async "an invited person chooses a password on a phone, and lands in the home bucket"() {
    await visit(admin, "users");
    await button(admin, "Add person").click();
    await submit(admin, "Create invitation", { "User name": "Dana" });
    await sees(admin, "Their home bucket is dana");
    await checkBoth(admin, "invitation");
    const replaced = await takeInvitation();
    await sees(row(admin, "dana"), "Invited");
    await choose("dana", "Invite again");
    await submit(admin, "Create link");
    const url = await takeInvitation();
    const dana = await newPage(replaced, { viewport: PHONE });
    await sees(dana, "ask your administrator for a new one");
    await Promise.all([dana.waitForEvent("load"), dana.goto(url)]);
    await choosePassword(dana, PASSWORD, "something else");
    await sees(dana, "passwords differ");
    assert.equal(dana.url(), `${origin}/`);
    await checkBoth(dana, "invited");
    await choosePassword(dana, "short");
    await sees(dana.getByRole("alert"), "12");
    await choosePassword(dana, PASSWORD);
    await dana.waitForURL(/#\/files\/dana\/$/);
    await button(dana, "Log out").waitFor();
    assert.deepEqual((await api(dana, "ListApiKeys", {})).keys, []);
  },

  async "a new service account leads to its S3 keys"() {
    await visit(admin, "users");
    await button(admin, "New service account").click();
    await submit(admin, "Create", { Name: "nightly-job" });
    await link(admin, "Keys of nightly-job").click();
    await button(admin, "New S3 key").waitFor();
  },

  async "a revoked invitation is refused, also in a browser that is logged in"() {
    await visit(admin, "users");
    await button(admin, "Add person").click();
    await submit(admin, "Create invitation", { "User name": "erik", Role: { label: "Read-only" } });
    const url = await takeInvitation();
    await sees(row(admin, "erik"), "Invited");
    await choose("erik", "Revoke invitation");
    await submit(admin, "Revoke");
    await sees(row(admin, "erik"), "No password");
    await bob.goto(url);
    await sees(bob, "was withdrawn");
    await link(bob, "I have a password already").click();
    await button(bob, "Log out").waitFor();
  },

  async "a user gets a group and a quota, and once disabled can only log out"() {
    await visit(admin, "users");
    await button(admin, "New group").click();
    await submit(admin, "Create", { Name: "design" });
    await sees(row(admin, "design"), "0 members");
    await choose("carla", "Role, groups and status");
    await admin.getByRole("combobox", { name: "Groups" }).fill("des");
    await admin.getByRole("option", { name: "design" }).waitFor();
    await admin.keyboard.press("ArrowDown");
    await admin.keyboard.press("Enter");
    await button(admin, "Remove design").waitFor();
    await checkBoth(admin, "user");
    await save(admin);
    await sees(row(region(admin, "Users"), "carla"), /^design$/);
    await choose("carla", "Quota");
    await save(admin, { Size: "1.5" });
    await sees(row(admin, "carla"), "of 1.5 GiB");
    await checkBoth(admin, "users");
    await choose("carla", "Role, groups and status");
    await dialog(admin).getByLabel("Disabled").check();
    await save(admin);
    await visit(carla, "keys");
    await sees(carla, "disabled");
    await button(carla, "Log out").click();
    await logIn(carla, "bob", "not his password");
    await sees(carla, "the password is wrong");
    await checkBoth(carla, "login");
  },

  async "fault 4: a new password names the links that it ends"() {
    await shareLink(ann, "/team/plan.txt");
    await link(ann, "Account").click();
    await button(ann, "Change password").click();
    const password = "eight green walnuts";
    await submit(ann, "Save", { "Your current": PASSWORD, "New password": password, Repeat: password });
    await sees(dialog(ann), "1 link will stop working");
    await checkBoth(ann, "password");
    const working = async () => (await api(ann, "ListLinks", {})).links.filter(({ ended }) => !ended).length;
    assert.equal(await working(), 1);
    await agree(ann, "team/plan.txt");
    await sees(ann, "Password changed");
    assert.equal(await working(), 0);
  },

  async "a new S3 key comes with settings for aws and rclone"() {
    await visit(bob, "keys");
    await button(bob, "New S3 key").click();
    await pick(bob, "Only these buckets", "te", "team");
    await submit(bob, "Create", { Label: "laptop", "Your current": PASSWORD });
    const wanted = [];
    for (const label of ["Access key", "Secret key", "Endpoint", "Region"])
      wanted.push(await bob.getByLabel(label).inputValue());
    assert.match(wanted[2], /^https?:\/\/.+:\d+$/);
    for (const tool of ["aws", "rclone"]) {
      await tab(bob, tool).click();
      const settings = await bob.getByLabel(new RegExp(`^Add this to .*${tool}`)).inputValue();
      for (const value of wanted) assert(settings.includes(` = ${value}\n`), `${tool} lacks ${value}`);
    }
    await checkBoth(bob, "s3-key");
    await submit(bob, "Close");
    await sees(row(bob, wanted[0]), "Only team");
    await checkBoth(bob, "account");
    await button(row(bob, wanted[0]), "Revoke").click();
    await submit(bob, "Revoke");
    await sees(region(bob, "S3 keys"), "No keys yet");
  },

  async "the audit log is searched, exported and verified"() {
    await assert.rejects(api(bob, "CreateGroup", { name: "mine" }));
    await visit(admin, "audit");
    await row(admin, "Create a user").first().waitFor();
    await sees(row(admin, "Change a quota").last(), "Size 10 MiB");
    await checkBoth(admin, "audit");
    await admin.setViewportSize(PHONE);
    await gone(admin.getByLabel("From"));
    await button(admin, "Filters").click();
    await admin.getByLabel("From").waitFor();
    await check(admin, "audit-filters");
    await admin.setViewportSize(DESKTOP);
    await pick(admin, "User", "an", /^ann/);
    await pick(admin, "Operation", "a bucket", "Create a bucket");
    await admin.getByLabel("From").fill("2020-01-01");
    await admin.keyboard.press("Enter");
    await gone(row(admin, "Create a user").first());
    await sees(row(admin, "Create a bucket"), "team");
    assert.match(await exported("CSV, for a spreadsheet"), /"ann","CreateBucket",.*team.*"Create a bucket"/);
    await admin.getByLabel("To", { exact: true }).fill("2020-01-02");
    await button(admin, "Search").click();
    await sees(admin, "No matching records");
    await admin.goBack();
    await row(admin, "Create a bucket").first().waitFor();
    assert.equal(await admin.getByLabel("To", { exact: true }).inputValue(), "");
    await visit(admin, "audit?show=refused&user=bob&operation=CreateGroup");
    await sees(row(admin, "Create a group"), "Permission denied");
    const parsed = (text) =>
      text
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line));
    const same = ["--refused", "--user", "bob", "--operation", "CreateGroup"];
    const printed = await dfsctl("--output", "json", "audit", "search", ...same);
    assert.deepEqual(parsed(await exported("JSON lines")), parsed(printed));
    await button(admin, "Verify").click();
    await sees(admin, "The audit log is intact");
    await submit(admin, "Close");
    const faults = [{ kind: "KIND_MISSING", first: "7", last: "9", unixMs: "0" }];
    await admin.route("**/api/VerifyAudit", (route) =>
      route.request().postDataJSON().changes
        ? route.fulfill({ json: { records: "40", faults } })
        : route.fulfill({ status: 409, json: { code: "failed_precondition", detail: "m1 does not answer" } }),
    );
    await button(admin, "Verify").click();
    await sees(admin, "Missing: records 7 to 9");
    await sees(admin, "Not verified");
    await checkBoth(admin, "verification");
  },

  async "a managed user gets a policy, and the bucket's owner sees why it has access"() {
    const allow = { Effect: "Allow", Action: ["s3:GetObject", "admin:*"], Resource: "arn:aws:s3:::team/reports/*" };
    const policy = { Name: "reports", Owner: { label: "ann" }, Document: JSON.stringify({ Statement: [allow] }) };
    const act = async (label) => {
      await button(admin, "Actions for the policy reports").click();
      await menuItem(admin, label).click();
    };
    await visit(admin, "users");
    await admin.reload();
    await button(admin, "New service account").click();
    await dialog(admin).getByLabel("Managed").check();
    await submit(admin, "Create", { Name: "exporter" });
    await sees(dialog(admin), "exporter was created");
    assert((await json("user", "show", "exporter")).managed);
    await submit(admin, "Close");
    await button(admin, "New policy").click();
    await checkBoth(admin, "new-policy");
    await submit(admin, "Save", policy);
    await sees(dialog(admin), "have no effect");
    await submit(admin, "Close");
    await button(admin, "New policy").click();
    await submit(admin, "Save", policy);
    await sees(dialog(admin), "a policy of this name exists");
    await submit(admin, "Cancel");
    await act("Users and groups");
    await pick(admin, "Users and groups", "exp", "exporter");
    await save(admin);
    await sees(row(region(admin, "Users"), "exporter"), "Policies: reports");
    await checkBoth(admin, "policies");
    await act("Edit");
    await submit(admin, "Save", { Document: JSON.stringify({ Statement: [{ ...allow, Action: "s3:GetObject" }] }) });
    await agree(admin, "changes the rights of exporter");
    await gone(dialog(admin));
    await act("Remove");
    await submit(admin, "Remove");
    await sees(dialog(admin), "detach it first");
    await submit(admin, "Cancel");

    await visit(admin, "settings/team/");
    await link(admin.getByRole("navigation", { name: "Bucket settings" }), "Access").click();
    const listed = admin.getByRole("list", { name: "Who has access" }).getByRole("listitem");
    await sees(listed.filter({ hasText: "exporter" }), "Allow in statement 1 of policy reports");
    const { entries } = await json("access", "dfs://team/");
    const texts = await listed.allTextContents();
    assert.equal(texts.length, entries.length);
    for (const [index, { reasons }] of entries.entries())
      for (const { summary } of reasons) assert(texts[index].includes(summary), `${texts[index]} lacks ${summary}`);
    await checkBoth(admin, "who-has-access");
  },

  async "an S3 key is limited by a policy"() {
    const policy = JSON.stringify({ Statement: [{ Effect: "Allow", Action: "s3:GetObject", Resource: "*" }] });
    await visit(bob, "keys");
    await button(bob, "New S3 key").click();
    const values = { Label: "viewer", Policy: policy, "Your current": PASSWORD };
    await submit(bob, "Create", { ...values, Access: { label: "Can write" } });
    await sees(dialog(bob), "name them in the policy");
    await submit(bob, "Create", { Access: { label: "All rights of the user" } });
    await sees(dialog(bob), "Key created");
    await submit(bob, "Close");
    await sees(row(bob, "viewer"), "Limited by a policy");
    await checkBoth(bob, "key-policy");
    await button(row(bob, "viewer"), "Policy").click();
    assert.equal(await dialog(bob).getByLabel("Document").inputValue(), policy);
    await submit(bob, "Close");
  },
});
