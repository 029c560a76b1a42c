// One Save is one command, and fails if its setting has changed meanwhile. What it ends besides is said first.
// No step depends on another, so all run, and all failures are named.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import {
  api,
  button,
  check,
  gone,
  journey,
  menuItem,
  region,
  sees,
  shareLink,
  store,
  submit,
  team,
  visit,
} from "./harness.mjs";

const { admin, owner: ann, editor: bob } = await team();
const dialog = (page) => page.getByRole("dialog");
const principals = async () => (await api(admin, "ListPrincipals", {})).principals;
const principal = async (name) => (await principals()).find((one) => one.name === name);
const membersOf = async (group) =>
  (await principals()).filter(({ groups }) => groups.includes(group)).map(({ name }) => name);
const newAccount = (name) => api(admin, "CreatePrincipal", { name, role: "ROLE_USER" });
const newBucket = (name) => api(ann, "CreateBucket", { name, policy: { target: 1 } });
const getBucket = (name) => api(ann, "GetBucket", { name });
const join = (group, user) => api(admin, "SetMembership", { group, user, member: true });
const notes = async (...args) => (await promisify(execFile)(process.env.DFSCTL, args)).stderr;
const linkCount = async () => (await api(bob, "ListLinks", {})).links.length;

const putPolicy = (name, Effect, owner = "") => {
  const Statement = [{ Effect, Action: "s3:GetObject", Resource: "arn:aws:s3:::team/hr/*" }];
  return api(admin, "PutIamPolicy", { name, owner, document: JSON.stringify({ Statement }) });
};

/** A group of Carla's with a Deny of the same name. */
async function denyingGroup(name) {
  await api(admin, "CreateGroup", { name });
  await join(name, "carla");
  const Statement = [{ Effect: "Deny", Action: "s3:GetObject", Resource: `arn:aws:s3:::team/${name}/*` }];
  await api(admin, "PutIamPolicy", { name, document: JSON.stringify({ Statement }) });
  await api(admin, "AttachIamPolicy", { name, with: name, attached: true });
}

async function load(page, route) {
  await visit(page, route);
  await page.reload();
}

async function open(name, item) {
  await load(admin, "users");
  await button(admin, `Actions for ${name}`).click();
  await menuItem(admin, item).click();
}

const type = (label, text) => dialog(admin).getByRole("combobox", { name: label }).fill(text);

/** Submits, and consents if it is asked to. Returns the form's error, or null once the dialog has closed. */
async function send(page, action = "Save", values = {}) {
  const consent = dialog(page).getByLabel("I understand");
  await submit(page, action, values);
  for (;;) {
    await page.waitForFunction(() => !document.querySelector("dialog[open] button[aria-disabled=true]"));
    if (!(await dialog(page).isVisible())) return null;
    const [error] = await dialog(page)
      .getByRole("alert")
      .filter({ hasText: /no user or group|meanwhile/i })
      .allInnerTexts();
    if (error) return error;
    if (await consent.isVisible()) {
      await consent.check();
      await submit(page, action);
    }
  }
}

const isRefusedAsStale = async (...form) => assert.match((await send(...form)) ?? "it was saved", /changed meanwhile/);

const steps = {
  async "a mistyped group leaves no administrator behind"() {
    await newAccount("dora");
    await open("dora", "Role, groups and status");
    await type("Groups", "nosuch");
    assert.match(await send(admin, "Save", { Role: { label: "Administrator" } }), /nosuch/);
    await type("Groups", "");
    assert.equal(await send(admin, "Save", { Role: { label: "User" } }), null);
    assert.equal((await principal("dora")).role, "ROLE_USER");
  },

  async "a mistyped member leaves the group as it was"() {
    await api(admin, "CreateGroup", { name: "typists" });
    await open("typists", "Members");
    await type("Members", "bob nosuch");
    assert.match(await send(admin), /nosuch/);
    assert.deepEqual(await membersOf("typists"), []);
    await type("Members", "bob carla");
    assert.equal(await send(admin), null);
    assert.deepEqual((await membersOf("typists")).sort(), ["bob", "carla"]);
  },

  async "a mistyped holder leaves the policy as it was"() {
    await Promise.all([putPolicy("readers", "Allow"), newAccount("emil")]);
    await open("the policy readers", "Users and groups");
    await type("Users and groups", "emil nosuch");
    assert.match(await send(admin), /nosuch/);
    assert.deepEqual((await principal("emil")).policies, []);
  },

  async "a stale form of a user is refused, also if nothing was typed"() {
    await newAccount("finn");
    await open("finn", "Role, groups and status");
    await api(admin, "SetPrincipal", { name: "finn", role: "ROLE_ADMIN" });
    await isRefusedAsStale(admin);
  },

  async "a stale list of members is refused"() {
    await api(admin, "CreateGroup", { name: "late" });
    await open("late", "Members");
    await join("late", "carla");
    await type("Members", "bob");
    await isRefusedAsStale(admin);
    assert.deepEqual(await membersOf("late"), ["carla"]);
  },

  async "a stale form of a policy does not give it another owner"() {
    await putPolicy("moved", "Allow");
    await open("the policy moved", "Edit");
    await dialog(admin).waitFor();
    await putPolicy("moved", "Allow", "ann");
    await isRefusedAsStale(admin, "Save", { Owner: { label: "bob" } });
  },

  async "a stale Object Lock tab keeps the default retention"() {
    await newBucket("books");
    await load(ann, "settings/books/?tab=lock");
    await sees(ann, "Object Lock is off");
    const objectLock = { mode: "LOCK_MODE_GOVERNANCE", days: 30, years: 0 };
    await api(ann, "SetBucket", { name: "books", versioning: "VERSIONING_ON", objectLock });
    await button(ann, "Set up").click();
    await isRefusedAsStale(ann, "Turn on");
    assert.deepEqual((await getBucket("books")).objectLock, objectLock);
    await submit(ann, "Cancel");
    await sees(region(ann, "Object Lock"), "30 days");
  },

  async "a stale quota form keeps a limit, and an upload does not make it stale"() {
    await newBucket("tight");
    await load(admin, "settings/tight/");
    await button(admin, "Set quota").click();
    await api(admin, "SetQuota", { bucket: "tight", limits: { files: "7" } });
    await isRefusedAsStale(admin, "Save", { Size: "1" });
    assert.deepEqual((await getBucket("tight")).usage.quota, { files: "7" });
    await submit(admin, "Cancel");
    await sees(region(admin, "Usage"), "of 7");
    await button(admin, "Set quota").click();
    await store(ann, "/tight/a.txt", "a");
    assert.equal(await send(admin, "Save", { Size: "1" }), null);
    assert.deepEqual((await getBucket("tight")).usage.quota, { files: "7", bytes: String(2 ** 30) });
  },

  async "a stale form of the trash does not shorten its retention"() {
    await newBucket("kept");
    await load(ann, "settings/kept/");
    await button(region(ann, "Trash and versions"), "Change").click();
    await api(ann, "SetBucket", { name: "kept", keepMs: String(90 * 86_400_000) });
    await isRefusedAsStale(ann, "Save", { Trash: "7" });
  },

  async "stale rules for links keep the demand for a password"() {
    await newBucket("legal");
    await load(ann, "settings/legal/?tab=access");
    await button(ann, "Change rules").click();
    await api(ann, "SetLinkPolicy", { bucket: "legal", linkPolicy: { needsPassword: true } });
    await isRefusedAsStale(ann, "Save", { "Longest lifetime": "3" });
  },

  async "a rule that arrives between the reading of a list and its writing stays"() {
    await newBucket("raced");
    await load(ann, "settings/raced/?tab=tags");
    await button(ann, "Add tag").click();
    const overtake = async (route) => {
      await api(admin, "SetBucketTags", { bucket: "raced", tags: { payer: "sales" } });
      await route.fallback();
    };
    await ann.route("**/api/SetBucketTags", overtake, { times: 1 });
    await isRefusedAsStale(ann, "Save", { Name: "team", Value: "design" });
    assert.deepEqual((await api(ann, "GetBucketTags", { bucket: "raced" })).tags, { payer: "sales" });
  },

  async "the removal of a group, or of its member, names the Deny that ends"() {
    await denyingGroup("interns");
    const ends = /Deny of the policy interns ends for carla.*s3:GetObject on team\/interns/i;
    await open("interns", "Remove");
    await sees(dialog(admin), ends);
    await check(admin, "group-removal");
    await open("interns", "Members");
    await button(dialog(admin), "Remove carla").click();
    await submit(admin, "Save");
    await sees(dialog(admin), ends);
    assert.deepEqual(await membersOf("interns"), ["carla"]);
  },

  async "dfsctl names the Deny that ends"() {
    await denyingGroup("guests");
    const ended = /ended a Deny of the policy guests for carla: s3:GetObject on team\/guests/i;
    assert.match(await notes("group", "leave", "guests", "carla"), ended);
    await join("guests", "carla");
    assert.match(await notes("policy", "detach", "guests", "guests"), ended);
    await api(admin, "AttachIamPolicy", { name: "guests", with: "guests", attached: true });
    assert.match(await notes("group", "rm", "guests"), ended);
  },

  async "a lower access level or role first names the links that end"() {
    await newBucket("inbox");
    await api(ann, "ShareBucket", { bucket: "inbox", with: "bob", actions: 79 });
    await store(ann, "/inbox/a.txt", "a");
    await shareLink(bob, "/inbox/", { upload: { maxBytes: 1000, maxFiles: 1 } });
    const ends = /1 link will end for good: inbox\/ \(by bob\)/;
    await open("bob", "Role, groups and status");
    await submit(admin, "Save", { Role: { label: "Read-only" } });
    await sees(dialog(admin), ends);
    await load(ann, "settings/inbox/?tab=access");
    await button(ann, "Remove bob").click();
    await sees(dialog(ann), ends);
    await submit(ann, "Cancel");
    await button(region(ann, "People"), "Can edit").click();
    await menuItem(ann, "Can view").click();
    await sees(dialog(ann), ends);
    await check(ann, "lower-access");
    assert.equal(await linkCount(), 1);
    await submit(ann, "Change access");
    await gone(dialog(ann));
    assert.equal(await linkCount(), 0);
  },
};

const failed = [];
const goingOn = ([name, step]) => [
  name,
  () => step().catch((error) => failed.push(`${name}: ${error.message.split("\n").slice(0, 6).join(" ")}`)),
];
await journey(Object.fromEntries(Object.entries(steps).map(goingOn)));
if (failed.length) {
  process.exitCode = 1;
  console.log(failed.join("\n"));
}
