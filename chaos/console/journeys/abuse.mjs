// abuse.mjs METHOD...: what hostile names, hostile files and other pages achieve. The arguments are the relayed methods.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { text } from "node:stream/consumers";
import {
  administrator,
  api,
  button,
  journey,
  link,
  loginUrl,
  newPage,
  newUser,
  origin,
  PASSWORD,
  sees,
  store,
  visit,
} from "./harness.mjs";

const admin = await administrator();
const eve = await newUser(admin, "eve");
const cookieOf = async (page) =>
  (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
const OWN_PAGE = { origin, "x-dfs-console": "1", "sec-fetch-site": "same-origin" };
const SCRIPT = "localStorage.ran = 1";
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="${SCRIPT}"><script>${SCRIPT}</script></svg>`;

async function send(route, headers, body = "", localAddress = "127.0.0.1") {
  const [method, path] = route.split(" ");
  const sent = request({
    host: "127.0.0.1",
    port: new URL(origin).port,
    method,
    path,
    localAddress,
    agent: false,
    headers: { host: new URL(origin).host, ...headers },
  });
  const [response] = await once(sent.end(typeof body === "string" ? body : JSON.stringify(body)), "response");
  assert(!("access-control-allow-origin" in response.headers), route);
  return { status: response.statusCode, body: await text(response) };
}

async function expectStatus(statuses, ...call) {
  const { status, body } = await send(...call);
  assert(statuses.includes(status), `${call[0]}: ${status} ${body}`);
}

const [bucket, path, user] = ["vault", "/vault/secret.svg", (await api(admin, "WhoAmI", {})).name];
await api(admin, "CreateBucket", { name: bucket });
await api(admin, "CreateGroup", { name: "staff" });
const document = JSON.stringify({ Statement: [] });
await api(admin, "PutIamPolicy", { name: "rules", document });
await store(admin, path, SVG);
const terms = { path, lifetimeMs: 0, password: "", maxUses: 0 };
await api(admin, "NewLink", terms);
const { linkId } = (await api(admin, "ListLinks", {})).links[0];
const { uploadId } = await api(admin, "BeginUpload", { path, contentType: "" });
const { credentialId } = await api(admin, "WhoAmI", {});

/** For each method a request that Eve must be refused. Null: every user may call it. */
const METHODS = {
  AbortUpload: { uploadId },
  AttachIamPolicy: { name: "rules", with: "eve", attached: true },
  BeginUpload: { path, contentType: "" },
  BrowseAsOf: { path: "/vault/", asOfUnixMs: 1 },
  ClusterStatus: null,
  Copy: { from: { path }, to: "/bait/copy" },
  CreateApiKey: { user },
  CreateBucket: null,
  CreateGroup: { name: "own" },
  CreatePrincipal: { name: "own", role: "ROLE_ADMIN" },
  CreateS3Key: { user },
  CreateS3KeyWithPolicy: { user, document },
  Delete: { file: { path } },
  DeleteBucket: { name: bucket },
  DeleteIamPolicy: { name: "rules" },
  DrainNode: { nodeId: "n1" },
  EndFolderLink: { linkId },
  EndFolderLinks: { path: "/vault/" },
  ExplainAccess: { path },
  FindCid: { path },
  FindNames: { bucket, text: "secret" },
  FinishUpload: { uploadId, ifVersion: "0", digests: uploadId },
  GetBalance: null,
  GetBucket: { name: bucket },
  GetFolderMove: { bucket: "vault", moveId: "1" },
  GetIamPolicy: { name: "rules" },
  InviteUser: { user, reset: true },
  List: { bucket },
  ListApiKeys: { user },
  ListBuckets: null,
  ListFolderGrants: { path: "/vault/" },
  ListGrantees: { bucket },
  ListFolderLinks: { path: "/vault/", withFiles: true },
  ListChanges: { bucket },
  ListDeletedBuckets: null,
  ListDeletions: { path: "/vault/" },
  ListIamPolicies: {},
  ListLinks: { user },
  ListMembers: null,
  ListMultiparts: { bucket },
  ListParts: { uploadId },
  ListPrincipals: {},
  ListPublicFiles: { path: "/vault/" },
  ListPublications: { prefix: "/vault/" },
  ListS3Keys: { user },
  ListSharedFolders: null,
  ListVersions: { file: { path } },
  NewLink: terms,
  NewReaders: { arrivals: [{ from: path, to: "/vault/moved" }] },
  MoveFolder: { from: "/vault/folder/", to: "/vault/moved/" },
  PreviewChange: { shareBucket: { bucket, with: "eve", actions: 63 } },
  ProveFile: { path },
  PublishPath: { path },
  PurgeDeleted: { path, version: "1" },
  PurgeTrash: { path: "/vault/", position: "0" },
  PutIamPolicy: { name: "rules", document },
  ReadAudit: {},
  RemoveLink: { linkId },
  RemovePrincipal: { name: "staff" },
  Rename: { from: path, to: "/vault/moved" },
  RenamePrefix: { from: "/vault/folder/", to: "/vault/moved/" },
  RestoreBucket: { bucket, bucketId: (await api(admin, "GetBucket", { name: bucket })).bucketId },
  RestorePath: { path: "/vault/" },
  ResumeNode: { nodeId: "n1" },
  RevokeApiKey: { credentialId },
  SetAssignees: { group: "staff", addNames: ["eve"] },
  SetBalance: { paused: true },
  SetBucket: { name: bucket, keepMs: "0" },
  SetManagedUser: { user: "eve", managed: false },
  SetMembership: { group: "staff", user: "eve", member: true },
  SetPassword: { user, password: PASSWORD },
  SetPrincipal: { name: "eve", role: "ROLE_ADMIN" },
  SetQuota: { user: "eve", clear: true },
  SetRights: { name: "eve", role: "ROLE_ADMIN" },
  ShareBucket: { bucket, with: "eve", actions: 63 },
  ShareFolder: { path: "/vault/folder/", with: "eve", actions: 3 },
  Stat: { file: { path } },
  Unpublish: { path },
  UnpublishPath: { path },
  GetBucketAccess: { name: bucket, setting: "ACCESS_SETTING_POLICY" },
  GetBucketTags: { bucket },
  GetCors: { bucket },
  GetHistory: {},
  GetLifecycle: { bucket },
  GetNode: { nodeId: "n1", onlyHereAfter: "" },
  GetNotifications: { bucket },
  ListAuditOperations: {},
  ListMachines: null,
  ListNodes: null,
  ListWorkers: {},
  RemoveNode: { nodeId: "n1" },
  SetBucketAccess: { name: bucket, setting: "ACCESS_SETTING_POLICY" },
  SetBucketTags: { bucket },
  SetCors: { bucket },
  SetLifecycle: { bucket },
  SetLink: { linkId, label: "mine" },
  SetLinkPolicy: { bucket, linkPolicy: {} },
  SetLock: { file: { path }, legalHold: true },
  SetMaintenance: { name: "n1", nodeIds: ["n1"], lifetimeMs: "1000" },
  SetNotifications: { bucket },
  SetWorker: { name: "repair", paused: true },
  TrustNode: { nodeId: "n1" },
  VerifyAudit: { member: "m1" },
  WhoAmI: null,
};
const ROUTES = [
  ...Object.entries(METHODS).map(([method, body]) => [`POST /api/${method}`, body]),
  [`GET /content?path=${path}`],
  [`GET /thumbnail?path=${path}`],
  ["PUT /content?path=/vault/new&if_version=0"],
  [`PUT /content?path=${path}&part=1&upload=${encodeURIComponent(uploadId)}`],
  ["GET /zip?path=/vault/"],
  ["POST /zip?path=/vault/", `names=${encodeURIComponent(JSON.stringify(["secret.svg"]))}`],
  ["GET /events/vault"],
];
const SESSION_ROUTES = ["options", "password", "code", "begin-oidc", "finish-oidc", "refresh", "logout"].map(
  (action) => [`POST /session/${action}`],
);

await journey({
  async "hostile names stay text"() {
    await api(eve, "CreateBucket", { name: "bait" });
    for (const name of [
      `<img src=x onerror="${SCRIPT}">`,
      `javascript:${SCRIPT}`,
      "photo\u202egnp.exe",
      "%2e%2e?path=a&b#c",
      "__proto__",
    ]) {
      await store(eve, `/bait/${name}`, `<b>${name.length}</b>`, "text/html");
      await visit(admin, "files/bait/");
      await link(admin, name.replace("\u202e", "\ufffd")).click();
      await sees(admin, `<b>${name.length}</b>`);
    }
    await visit(admin, "audit");
    await sees(admin, "<img src=x");
    assert.equal(await admin.locator("main img").count(), 0);
  },

  async "HTML, SVG and scripts never run on this origin"() {
    await store(eve, "/bait/a.svg", SVG, "image/svg+xml");
    await store(eve, "/bait/a.html", `<script>${SCRIPT}</script>`, "text/html");
    await store(eve, "/bait/a.js", SCRIPT, "text/javascript");
    await visit(admin, "file/bait/a.svg");
    await admin.waitForFunction(() => document.querySelector(".media img")?.naturalWidth === 9);
    const tab = await admin.context().newPage();
    await tab.goto(origin);
    await assert.rejects(
      tab.evaluate(() => import("/content?path=/bait/a.js")),
      /Failed to fetch/,
    );
    await assert.rejects(
      tab.evaluate(() => document.body.insertAdjacentHTML("beforeend", "<b>")),
      /TrustedHTML/,
    );
    for (const name of ["a.svg", "a.html"]) {
      await Promise.all([
        tab.waitForEvent("download"),
        tab.evaluate((url) => location.assign(url), `/content?path=/bait/${name}`),
      ]);
    }
    await tab.close();
    assert.deepEqual(await admin.evaluate(() => [localStorage.length, document.cookie]), [0, ""]);
  },

  async "a page on another port achieves nothing"() {
    const server = createServer((_, response) =>
      response.setHeader("content-type", "text/html").end("<p>Another page"),
    );
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    const tab = await admin.context().newPage();
    await tab.goto(`http://localhost:${server.address().port}/`);
    const outcomes = await tab.evaluate(
      async ([target, path]) => {
        const post = { method: "POST", credentials: "include", body: JSON.stringify({ file: { path } }) };
        const opened = (source) =>
          new Promise((onload, onerror) => Object.assign(source, { onload, onopen: onload, onerror }));
        await opened(document.body.appendChild(Object.assign(document.createElement("iframe"), { src: target })));
        const tries = await Promise.allSettled([
          fetch(`${target}/api/Delete`, { ...post, mode: "no-cors" }),
          fetch(`${target}/api/Delete`, { ...post, headers: { "x-dfs-console": "1" } }),
          fetch(`${target}/session/logout`, { ...post, body: "{}" }),
          fetch(`${target}/content?path=${path}`, { credentials: "include" }),
          opened(Object.assign(new Image(), { src: `${target}/content?path=${path}` })),
          opened(new WebSocket(`${target.replace("http", "ws")}/events/vault`)),
        ]);
        return tries.map(({ status }) => status);
      },
      [origin, path],
    );
    assert.deepEqual(outcomes, Array(6).fill("rejected"));
    assert(!tab.frames()[1].url().startsWith(origin), "the console is in a frame");
    assert.equal((await api(admin, "Stat", { file: { path } })).deleted, false);
    await tab.close();
  },

  async "every route refuses other origins, other hosts, and callers without the right"() {
    assert.deepEqual(
      process.argv.slice(2).filter((method) => !(method in METHODS)),
      [],
      "these need a row",
    );
    const [asAdmin, asEve] = [
      { ...OWN_PAGE, cookie: await cookieOf(admin) },
      { ...OWN_PAGE, cookie: await cookieOf(eve) },
    ];
    for (const [route] of [...ROUTES, ...SESSION_ROUTES]) {
      await expectStatus([403], route, { ...asAdmin, origin: "http://localhost:1", "sec-fetch-site": "same-site" });
      await expectStatus([421], route, { ...asAdmin, host: "rebound.example", origin: "http://rebound.example" });
    }
    for (const [route, body] of ROUTES) {
      await expectStatus([401], route, OWN_PAGE);
      if (body !== null) await expectStatus([403, 404], route, asEve, body);
    }
    for (const method of ["OpenRead", "InitUpload", "GetBackupKey"])
      await expectStatus([404], `POST /api/${method}`, asAdmin, {});
    for (const body of ["", "{", "{}{}", "[".repeat(5000), { other: 1 }])
      await expectStatus([400], "POST /api/WhoAmI", asEve, body);
    await expectStatus([413], "POST /api/List", asEve, { prefix: "a".repeat(20_000) });
    await expectStatus([413], "POST /session/password", OWN_PAGE, { user: "a".repeat(9000) });
    await expectStatus([400], "PUT /content?path=/bait/a.js", asEve, "without a condition");
    await expectStatus([404], "GET /assets/../../Cargo.toml", {});
  },

  async "wrong passwords slow down only their own address"() {
    const logIn = (password, from) => send("POST /session/password", OWN_PAGE, { user: "eve", password }, from);
    for (let tries = 0; (await logIn("wrong", "127.0.0.2")).status !== 429; tries++) assert(tries < 50);
    assert.deepEqual(await logIn(PASSWORD, "127.0.0.3"), { status: 200, body: "{}" });
    await send("POST /api/CreateBucket", { ...OWN_PAGE, cookie: await cookieOf(eve) }, { name: "far" }, "127.0.0.4");
    await visit(admin, "audit");
    await sees(admin, "127.0.0.4");
  },

  async "a login link works once, and cookies are worthless after the logout"() {
    await sees(await newPage(loginUrl), "was used or has expired");
    for (const page of [eve, admin]) {
      const copied = { ...OWN_PAGE, cookie: await cookieOf(page) };
      await button(page, "Log out").click();
      await button(page, "Log in").waitFor();
      assert.equal(await cookieOf(page), "");
      for (const route of ["POST /api/WhoAmI", "POST /session/refresh"]) await expectStatus([401], route, copied, {});
    }
  },
});
