// Ann shares folders with people and by links, sees all that is exposed, and ends it. Jonas sees his folder and nothing else.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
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
  link,
  menuItem,
  newUser,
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
const jonas = await newUser(admin, "jonas");
/** Only what lies outside of Jonas's folder has these in its name. */
const OUTSIDE = /secret|rival/i;
const CA = `${dirname(process.env.DFSCTL_CONFIG)}/ca.pem`;

/** The status that a visitor without an account gets. */
const status = (url, ...more) =>
  execFileSync("curl", ["-sS", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", CA, ...more, url]).toString();
const dialog = (page) => page.getByRole("dialog");
/** The report names the same people again. */
const item = (scope, text) => scope.locator("ul:not([aria-label='Who has access']) > li").filter({ hasText: text });
const markOf = (page, name, label) => row(page, name).getByRole("img", { name: label, exact: true });
const grants = async () =>
  (await api(ann, "ListFolderGrants", { path: "/team/" })).grants.map(({ path, name, actions }) => [
    path,
    name,
    actions,
  ]);
const list = (page, prefix) => api(page, "List", { bucket: "team", prefix });

/** The code with which a call is refused. */
const refusal = (page, ...call) =>
  page.evaluate(async (args) => {
    const { call } = await import("/assets/lib/api.js");
    return call(...args).then(
      () => ({ code: "none" }),
      ({ code, message }) => ({ code, message }),
    );
  }, call);

async function openShare(page, folder, name) {
  await visit(page, `files/${folder}`);
  await button(page, `Actions for ${name}`).click();
  await menuItem(page, "Share").click();
  await dialog(page).getByRole("tab").first().waitFor();
}

async function close(page) {
  await button(dialog(page), "Close").click();
  await gone(dialog(page));
}

/** A view that is on the screen already would not load again. */
async function revisit(page, route) {
  await visit(page, route);
  await page.reload();
}

async function end(scope, action, name) {
  await button(scope, `${action}: ${name}`).click();
  await button(scope, action).click();
}

const made = {};

await journey({
  async setup() {
    await putFiles("/team/", {
      "Clients/Harbour/Offer 2026.txt": "offer",
      "Clients/Harbour/Drafts/Offer, first draft.txt": "draft",
      "Clients/Harbour/Old offer.txt": "old",
      "Clients/Harbour/Secret of before.txt": "deleted before it was shared",
      "Clients/Harbour secrets/Offer of a rival.txt": "rival",
      "Clients/Secret offer.txt": "margins",
      "Clients/Secret, deleted.txt": "gone",
      "Design/Logo guidelines.txt": "logo",
      "Inbox/Read me.txt": "hello",
      "Press/Release.txt": "news",
      "Price list.csv": "tea,4",
      "Secret salaries.csv": "ann,1",
      "Whitepaper.txt": "paper",
    });
    for (const path of ["/team/Clients/Harbour/Secret of before.txt", "/team/Clients/Secret, deleted.txt"])
      await api(ann, "Delete", { file: { path } });
    await api(admin, "CreateGroup", { name: "designers" });
    await api(admin, "SetMembership", { group: "designers", user: "jonas", member: true });
    await visit(jonas, "exposed");
    await sees(jonas, "Nothing is shared");
    await checkBoth(jonas, "nothing");
  },

  async "setup: a folder is shared with Jonas, in any case and by keyboard"() {
    await openShare(ann, "team/Clients/", "Harbour");
    await sees(item(dialog(ann), "bob"), "Can edit");
    await sees(item(dialog(ann), "bob"), "From the bucket team");
    await ann.getByRole("tab", { name: "People" }).focus();
    await ann.keyboard.press("Tab");
    await ann.keyboard.type("jonaz");
    await ann.keyboard.press("Enter");
    await dialog(ann).getByRole("alert").waitFor();
    await ann.getByLabel("User or group").fill("Jonas");
    await ann.getByRole("option", { name: "jonas" }).waitFor();
    await check(ann, "picker");
    await ann.keyboard.press("Tab");
    await ann.keyboard.press("End");
    await sees(dialog(ann), "and restore older versions");
    await ann.keyboard.press("Tab");
    await ann.keyboard.press("Enter");
    await button(ann, "Remove jonas").waitFor();
    assert.deepEqual(await grants(), [["/team/Clients/Harbour/", "jonas", 79]]);
    await sees(dialog(ann), "They will be able to open and download every file");
    await checkBoth(ann, "people");
    await close(ann);
    await markOf(ann, "Harbour", "Shared with jonas").waitFor();
    assert.equal(await ann.getByRole("grid").locator(".mark").count(), 1);
  },

  async "the holder sees nothing outside of the folder"() {
    const showsNothingElse = async () => {
      await gone(jonas.locator(".skeleton").first());
      assert.doesNotMatch(await jonas.locator("body").innerText(), OUTSIDE);
    };
    await revisit(jonas, "exposed?tab=received");
    await sees(item(jonas, "Harbour"), "From ann · Can edit");
    await checkBoth(jonas, "received");
    await link(jonas, "Harbour").click();
    await link(jonas, "Offer 2026.txt").waitFor();
    await showsNothingElse();
    assert.equal(await jonas.locator('a[href="#/files/team/"], a[href="#/files/team/Clients/"]').count(), 0);
    await visit(jonas, "search/team/Clients/Harbour/?q=offer");
    await link(jonas, "Offer, first draft.txt").waitFor();
    await showsNothingElse();
    await api(ann, "Delete", { file: { path: "/team/Clients/Harbour/Old offer.txt" } });
    await visit(jonas, "trash/team/Clients/Harbour/");
    await sees(jonas, "Old offer.txt");
    await showsNothingElse();
    for (const route of ["files/team/", "files/team/Clients/", "search/team/?q=offer", "trash/team/Clients/"]) {
      await visit(jonas, route);
      await jonas.locator("main").locator(".empty, [role=alert]").first().waitFor();
      await showsNothingElse();
      assert.doesNotMatch(await jonas.locator("main").innerText(), /dfsctl/);
    }
    await check(jonas, "outside");

    for (const prefix of ["", "Clients/", "Clients/Harbour", "Clients/Harbour secrets/"]) {
      const request = { bucket: "team", prefix };
      for (const call of [
        ["List", request],
        ["List", { ...request, includeDeleted: true, onlyDeleted: true }],
        ["FindNames", { ...request, text: "offer" }],
      ])
        assert.equal((await refusal(jonas, ...call)).code, "permission_denied", JSON.stringify(call));
    }
    // An error does not tell a file that exists from one that does not.
    const [there, absent] = await Promise.all(
      ["Secret", "Absent"].map((word) => refusal(jonas, "Stat", { file: { path: `/team/Clients/${word} offer.txt` } })),
    );
    assert.equal(there.code, "not_found");
    assert.deepEqual({ ...there, message: there.message.replaceAll("Secret", "Absent") }, absent);

    const zip = (path) =>
      jonas.evaluate(async (path) => {
        const response = await fetch(`/zip?path=${encodeURIComponent(path)}`);
        return { ok: response.ok, text: await response.text() };
      }, path);
    const own = await zip("/team/Clients/Harbour/");
    assert(own.ok && own.text.includes("Offer 2026.txt"));
    assert.doesNotMatch(own.text, OUTSIDE);
    for (const above of [await zip("/team/Clients/"), await zip("/team/")]) {
      assert(!above.ok);
      assert.doesNotMatch(above.text, OUTSIDE);
    }
  },

  async "a group gets a folder, and loses it with Undo at hand"() {
    await openShare(admin, "team/", "Design");
    await admin.getByLabel("User or group").fill("des");
    await admin.getByRole("option", { name: /designers/ }).click();
    await submit(admin, "Add");
    await sees(item(dialog(admin), "designers"), "Group");
    assert.equal((await list(jonas, "Design/")).rights.write, false);
    await button(item(dialog(admin), "designers"), "Can view").click();
    await menuItem(admin, "Can upload").click();
    await sees(admin, "Access changed");
    assert.equal((await list(jonas, "Design/")).rights.write, true);
    await button(admin, "Remove designers").click();
    await gone(button(admin, "Remove designers"));
    assert.equal((await refusal(jonas, "List", { bucket: "team", prefix: "Design/" })).code, "permission_denied");
    await button(admin, "Undo").click();
    await button(item(dialog(admin), "designers"), "Can upload").waitFor();

    // Undo gives back what was removed, and not what the row still showed.
    const share = (actions) => api(ann, "ShareFolder", { path: "/team/Design/", with: "designers", actions });
    await share(3);
    await button(admin, "Remove designers").click();
    await gone(button(admin, "Remove designers"));
    await button(admin, "Undo").click();
    await button(admin, "Remove designers").waitFor();
    assert.equal((await list(jonas, "Design/")).rights.write, false);
    await share(15);
    await close(admin);
  },

  async "a grant moves with a rename"() {
    await visit(ann, "files/team/Clients/");
    await button(ann, "Actions for Harbour").click();
    await menuItem(ann, "Rename").click();
    await submit(ann, "Rename", { "New name": "Lighthouse" });
    await markOf(ann, "Lighthouse", "Shared with jonas").waitFor();
    await putFiles("/team/Clients/", { "Harbour/Secret of the next tenant.txt": "new" });
    await revisit(jonas, "exposed?tab=received");
    await link(jonas, "Lighthouse").click();
    await link(jonas, "Offer 2026.txt").waitFor();
    const former = await refusal(jonas, "List", { bucket: "team", prefix: "Clients/Harbour/" });
    assert.equal(former.code, "permission_denied");
  },

  async "revocation ends the access, and the holder's links with it"() {
    const [path] = (await grants()).find(([, name]) => name === "jonas");
    const url = `${await shareLink(jonas, path)}/Offer%202026.txt`;
    assert.equal(status(url), "200");
    await visit(ann, "exposed");
    await region(ann, "People")
      .getByRole("button", { name: /^Remove jonas from/ })
      .click();
    await sees(dialog(ann), "will end for good");
    assert.equal(status(url), "200");
    await submit(ann, "Remove access");
    await sees(ann, "Access removed");
    assert.notEqual(status(url), "200");
    assert.equal((await refusal(jonas, "Stat", { file: { path: `${path}Offer 2026.txt` } })).code, "not_found");
    await revisit(jonas, "exposed?tab=received");
    await check(jonas, "revoked");
    assert.equal(await item(jonas, /Lighthouse|Harbour/).count(), 0);
    assert.deepEqual((await api(jonas, "ListLinks", {})).links, []);
    await gone(region(ann, "Links"));
  },

  async "each is offered only the ways that they may use"() {
    for (const [page, expected] of [
      [ann, ["People", "Link", "Request files", "Publish"]],
      [bob, ["Link", "Request files"]],
      [carla, ["Link"]],
    ]) {
      await openShare(page, "team/", "Inbox");
      assert.deepEqual(await dialog(page).getByRole("tab").allInnerTexts(), expected);
      await check(page, `ways-${expected.length}`);
      await close(page);
    }
  },

  async "a link is not offered an expiry that the server would shorten"() {
    const expiries = async (page) => {
      await openShare(page, "team/", "Whitepaper.txt");
      await button(page, "Create link").waitFor();
      return dialog(page)
        .getByLabel(/^Expires/)
        .locator("option")
        .allInnerTexts();
    };
    // The administrator has logged in with `dfsctl dev console`, for seven days.
    const limited = await expiries(admin);
    assert.match(limited.join("|"), /^In 1 day\|With this login, [^|]+$/);
    await sees(admin, "also ends when you log out");
    await submit(admin, "Create link");
    await sees(admin, `Expires ${limited[1].replace("With this login, ", "")}`);
    await end(dialog(admin), "End link", "Whitepaper.txt");
    await button(admin, "Create link").waitFor();
    await close(admin);

    assert.equal((await expiries(carla)).at(-1), "Never");
    await sees(carla, "also ends if your login password changes");
    await submit(carla, "Create link", { Expires: { label: "Never" } });
    const url = `${await carla.getByLabel("Share link").inputValue()}/Whitepaper.txt`;
    assert.equal((await api(carla, "ListLinks", {})).links[0].expiresUnixMs, "0");
    const ending = (page, user) =>
      page.evaluate(async (user) => {
        const { linksEndedByPassword } = await import("/assets/sharing/ending.js");
        return (await linksEndedByPassword(user)).map(({ path }) => path);
      }, user);
    assert.deepEqual(await ending(carla), ["/team/Whitepaper.txt"]);
    assert.equal(status(url), "200");
    await api(admin, "SetPassword", { user: "carla", password: `${PASSWORD} and a pear` });
    assert.equal(status(url), "404");
    assert.deepEqual(await ending(admin, "carla"), []);
  },

  async "setup: a link with a password and a limit, and a request for files on a phone"() {
    await openShare(ann, "team/", "Price list.csv");
    await button(ann, "Create link").waitFor();
    await checkBoth(ann, "link");
    await submit(ann, "Create link", { Password: "open sesame", "Download limit": "5" });
    made.link = `${await ann.getByLabel("Share link").inputValue()}/Price%20list.csv`;
    assert.deepEqual([status(made.link), status(made.link, "-u", ":open sesame")], ["401", "200"]);
    await tab(ann, "People").click();
    await sees(ann, "To share only this file, use a link");
    assert.equal(await ann.getByLabel("User or group").count(), 0);
    await check(ann, "people-of-file");
    await tab(ann, "Link").click();
    await sees(ann, "Password · 1 of 5 downloads");
    assert(made.link.startsWith(await ann.getByLabel("Share link").inputValue()));
    await checkBoth(ann, "link-made");
    await close(ann);

    await bob.setViewportSize(PHONE);
    await openShare(bob, "team/", "Inbox");
    await tab(bob, "Request files").click();
    await button(bob, "Create upload link").waitFor();
    await checkBoth(bob, "request");
    await submit(bob, "Create upload link", { "Total size": { label: "Up to 10 MiB" }, "Number of files": "3" });
    made.request = await bob.getByLabel("Upload link").inputValue();
    assert.equal(status(`${made.request}/Receipt.txt`, "-X", "PUT", "--data-binary", "paid"), "201");
    assert.equal(await dfsctl("cat", "dfs://team/Inbox/Receipt.txt"), "paid");
    assert.equal(status(`${made.request}/Read%20me.txt`), "404");
    await close(bob);
    await bob.setViewportSize(DESKTOP);
  },

  async "setup: rows that are exposed have marks, and no others"() {
    await openShare(ann, "team/", "Whitepaper.txt");
    await tab(ann, "Publish").click();
    await submit(ann, "Publish");
    made.published = await ann.getByLabel("Gateway address").inputValue();
    await checkBoth(ann, "publish");
    await close(ann);
    const statement = {
      Effect: "Allow",
      Principal: "*",
      Action: "s3:GetObject",
      Resource: "arn:aws:s3:::team/Press/*",
    };
    const policy = JSON.stringify({ Version: "2012-10-17", Statement: [statement] });
    await api(ann, "SetBucketAccess", { name: "team", setting: "ACCESS_SETTING_POLICY", policy });
    made.public = new URL("/b/team/Press/Release.txt", made.link).href;
    assert.deepEqual([status(made.published), status(made.public)], ["200", "200"]);

    await ann.reload();
    await markOf(ann, "Price list.csv", "Has a link").waitFor();
    await markOf(ann, "Inbox", "Accepts uploads").waitFor();
    await markOf(ann, "Whitepaper.txt", "Published").waitFor();
    await markOf(ann, "Press", "Public").waitFor();
    for (const name of ["Secret salaries.csv", "Clients"])
      assert.equal(await row(ann, name).locator(".mark").count(), 0);
    await checkBoth(ann, "marks");
  },

  async "the page Shared says when a list is incomplete"() {
    await bob.route("**/api/ListPublications", (route) => route.abort());
    await bob.route("**/api/ListFolderLinks", (route) => route.fulfill({ json: { links: [], nextCursor: "AA==" } }));
    await visit(bob, "exposed");
    await sees(bob, "This list is incomplete");
    await sees(bob, "Published files in team could not be listed");
    await sees(bob, "Links of other users: there was more than could be checked");
    await checkBoth(bob, "incomplete");
    await bob.unroute("**/api/ListPublications");
    await bob.unroute("**/api/ListFolderLinks");
    await button(bob, "Look further").click();
    await sees(item(region(bob, "Links"), "Price list.csv"), "Only its maker, or who manages the bucket, can end it");
    assert.equal(await bob.getByText("This list is incomplete").count(), 0);
    assert.equal(await bob.getByRole("button", { name: /^(Unpublish|End link: Price)/ }).count(), 0);
  },

  async "the page Shared has all that is exposed, and ends each"() {
    await visit(ann, "exposed");
    await sees(region(ann, "File requests"), "1 of 3 files, 4 B of 10 MiB");
    await checkBoth(ann, "exposed");
    await button(ann, "End link: Price list.csv").focus();
    await ann.keyboard.press("Enter");
    await sees(ann, "stops working for good");
    await checkBoth(ann, "ending");
    await ann.keyboard.press("Tab");
    await ann.keyboard.press("Enter");
    await gone(region(ann, "Links"));
    await end(region(ann, "File requests"), "End link", "Inbox");
    await gone(region(ann, "File requests"));
    await end(region(ann, "Published on IPFS"), "Unpublish", "Whitepaper.txt");
    await gone(region(ann, "Published on IPFS"));
    await end(region(ann, "Public"), "Block public access", "team");
    await gone(region(ann, "Public"));
    assert.equal(status(made.link, "-u", ":open sesame"), "404");
    assert.equal(status(`${made.request}/Late.txt`, "-X", "PUT", "--data-binary", "late"), "404");
    assert.notEqual(status(made.public), "200");
    assert.deepEqual((await api(ann, "ListPublications", { prefix: "/team/" })).publications, []);
    await button(ann, "Remove carla from team").click();
    await gone(item(ann, "carla"));
    assert.deepEqual(
      (await json("bucket", "show", "team")).permissions.map(({ name }) => name),
      ["bob"],
    );
  },

  async "Publish leaves hidden files out, ends the CID that it replaces, and follows a rename"() {
    await api(ann, "CreateBucket", { name: "press", policy: { target: 1 } });
    await putFiles("/press/", { "kit/.env": "a password", "kit/offer.txt": "first offer" });
    const publish = async (action, ...choices) => {
      const before = await api(ann, "FindCid", { path: "/press/kit/" });
      for (const choice of choices) await ann.getByLabel(choice).check();
      await submit(ann, action);
      await ann.waitForFunction((old) => {
        const shown = [...document.querySelectorAll("dialog input[readonly]")];
        return shown.some(
          (input) =>
            input instanceof HTMLInputElement && /\/ipfs\//.test(input.value) && !input.value.endsWith(`/${old}`),
        );
      }, before.cid);
      for (const choice of choices) await ann.getByLabel(choice).uncheck();
      return ann.getByLabel("Gateway address").inputValue();
    };
    /** A gateway remembers for a second that a CID is published. */
    const ends = async (url) => {
      for (let tries = 0; tries < 50 && status(url) !== "404"; tries++) await sleep(100);
      assert.equal(status(url), "404");
    };
    await openShare(ann, "press/", "kit");
    await tab(ann, "Publish").click();
    const first = await publish("Publish");
    assert.equal(status(`${first}/.env`), "404");
    await sees(ann, "Hidden and left out: .env.");

    await putFiles("/press/", { "kit/offer.txt": "second offer" });
    const second = await publish("Publish again");
    await ends(`${first}/offer.txt`);

    const third = await publish("Publish again", "Include hidden files", "Keep serving the old content");
    assert.deepEqual([status(`${second}/offer.txt`), status(`${third}/.env`)], ["200", "200"]);
    assert.ok(second.endsWith(await ann.getByLabel(/^Earlier CID/).inputValue()));
    await checkBoth(ann, "earlier-cids");
    await submit(ann, "End earlier CIDs");
    await ends(`${second}/offer.txt`);
    await close(ann);

    await dfsctl("mv", "-r", "-T", "--allow-shared", "dfs://press/kit/", "dfs://press/2026/launch/");
    await revisit(ann, "files/press/");
    await markOf(ann, "2026", "Has published files").waitFor();
    await openShare(ann, "press/2026/", "launch");
    await tab(ann, "Publish").click();
    assert.equal(await ann.getByLabel("Gateway address").inputValue(), third);
    await close(ann);
    await markOf(ann, "launch", "Published").waitFor();
    await revisit(ann, "exposed");
    await end(region(ann, "Published on IPFS"), "Unpublish", "launch");
    await gone(item(region(ann, "Published on IPFS"), "launch"));
    await ends(`${third}/offer.txt`);
  },

  async "Unpublish names what keeps the content public"() {
    await api(ann, "CreateBucket", { name: "twins", policy: { target: 1 } });
    await putFiles("/twins/", { "site/<b>one.txt": "twin", "copy.txt": "twin" });
    await openShare(ann, "twins/", "site");
    await tab(ann, "Publish").click();
    await submit(ann, "Publish");
    assert.equal(
      status(
        await ann
          .getByLabel("Gateway address")
          .inputValue()
          .then((url) => `${url}/`),
      ),
      "200",
    );
    await close(ann);

    const still = "Still published as twins/site/<b>one.txt";
    await openShare(ann, "twins/", "copy.txt");
    await tab(ann, "Publish").click();
    await submit(ann, "Publish");
    const address = await ann.getByLabel("Gateway address").inputValue();
    await submit(ann, "Unpublish");
    await sees(dialog(ann), still);
    assert.equal(status(address), "200");
    await button(ann, "Dismiss").click();
    await close(ann);

    const unpublishCopy = async (before) => {
      await api(ann, "PublishPath", { path: "/twins/copy.txt" });
      await revisit(ann, "exposed");
      await button(ann, "Unpublish: copy.txt").waitFor();
      await before?.();
      await end(region(ann, "Published on IPFS"), "Unpublish", "copy.txt");
    };
    await unpublishCopy();
    await sees(ann, still);
    await checkBoth(ann, "still-published");
    const partly = async (route) =>
      route.fulfill({ response: await route.fetch(), json: { stillPublished: [], more: 0, partial: true } });
    await unpublishCopy(() => ann.route("**/api/UnpublishPath", partly));
    await sees(ann, /^Unpublished\. The search .* was not complete/);
    await ann.unroute("**/api/UnpublishPath");
    await end(region(ann, "Published on IPFS"), "Unpublish", "site");
    await sees(ann, /^Unpublished$/);
  },
});
