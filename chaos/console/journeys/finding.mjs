// People find their files: they sort, select, search and open them, by mouse and by keyboard, also among thousands.
import assert from "node:assert/strict";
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
  logIn,
  menuItem,
  newPage,
  newUser,
  origin,
  PHONE,
  putFiles,
  region,
  row,
  sees,
  store,
  submit,
  team,
  visit,
} from "./harness.mjs";
import { officeFiles, photos } from "./samples.mjs";

const IS_FULL = process.env.CHAOS_FULL === "1";
const SCANS = IS_FULL ? 9000 : 1100;
const PHOTOS = IS_FULL ? 500 : 72;
const ORIGINALS = 3;
const MAX_FIRST_LOAD = 300_000;

const { admin, owner: ann, editor: bob, viewer: carla } = await team();
const jonas = await newUser(admin, "jonas");

const names = (page) => page.locator(".list-row .cell-name > a:first-child").allTextContents();
const selected = (page) => page.locator(".list-row[aria-selected=true] .cell-name > a:first-child").allTextContents();
const cursorAt = (page, name) => link(page.locator("#list-cursor"), name).waitFor();
const selection = (page) => region(page, "Selection");
const searchField = (page) => page.getByRole("searchbox", { name: "Search in this folder" });
const viewerOf = (page) => page.locator("dialog.viewer");
const photoName = (number) => `IMG_${String(number).padStart(4, "0")}.jpg`;

async function open(page, folder, name) {
  await visit(page, "keys");
  await gone(page.getByRole("grid"));
  await visit(page, `files/${folder}`);
  await link(page, name).waitFor();
}

async function press(page, ...keys) {
  for (const key of keys) await page.keyboard.press(key);
}

/** The second half of a double click, whose first half has put this element under the pointer. */
async function clickAgain(page, locator) {
  await locator.hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
}

/** The labels of a menu. */
async function offered(page, name) {
  await button(page, name).click();
  const labels = await page.getByRole("menuitem").locator("span").allTextContents();
  await press(page, "Escape");
  return labels;
}

/** Collects the responses whose address has this part, until `end()`. */
function watch(page, part) {
  const responses = [];
  const listener = (response) => response.url().includes(part) && responses.push(response);
  page.on("response", listener);
  return { responses, end: () => page.off("response", listener) };
}

await journey({
  async "setup: an office, many scans, and photos"() {
    await putFiles("/team/", officeFiles());
    const scans = Array.from({ length: SCANS }, (_, number) => [`scan ${number + 1}.txt`, "x"]);
    await putFiles("/team/Scans/", { ...Object.fromEntries(scans), "unsorted/last.txt": "x" });
    await putFiles("/team/Photos/", await photos(admin, ORIGINALS));
    for (let number = ORIGINALS + 1; number <= PHOTOS; number++) {
      const [from, to] = [1 + (number % ORIGINALS), number].map((number) => `/team/Photos/${photoName(number)}`);
      await api(ann, "Copy", { from: { path: from }, to });
    }
  },

  async "the first load, from the login to a folder, is small"() {
    const page = await newPage(origin);
    await logIn(page, "ann");
    await link(page, "team").click();
    await link(page, "Budget.xlsx").waitFor();
    const bytes = await page.evaluate(() =>
      performance
        .getEntries()
        .filter(({ name }) => /\/(assets|static)\//.test(name) || name === `${location.origin}/`)
        .reduce((total, { transferSize }) => total + (transferSize ?? 0), 0),
    );
    await page.context().close();
    console.log(`first load: ${Math.round(bytes / 1000)} kB`);
    // A page from the disk is not compressed.
    if (!process.env.CONSOLE_PAGE) assert(bytes > 0 && bytes < MAX_FIRST_LOAD, `${bytes} bytes`);
  },

  async "a new user is welcomed, and My Documents becomes a bucket"() {
    await sees(jonas, "Welcome, jonas");
    await checkBoth(jonas, "welcome");
    await button(jonas, "Create your first bucket").press("Enter");
    await submit(jonas, "Create", { Name: "Team" });
    await sees(jonas, "The name team is taken");
    await jonas.getByRole("dialog").getByLabel("Name").fill("My Documents");
    await sees(jonas, "It will be called my-documents");
    await check(jonas, "new-bucket");
    await submit(jonas, "Create");
    await sees(jonas, "This folder is empty");
    await checkBoth(jonas, "empty");
    await link(jonas.getByRole("navigation", { name: "Main" }), "Trash").click();
    await sees(jonas, "Deleted files stay in the trash for 30 days");
  },

  async "the start page tells one's own buckets from those of others"() {
    await api(bob, "CreateBucket", { name: "drafts" });
    await api(admin, "SetQuota", { bucket: "team", limits: { bytes: String(2 ** 31) }, clear: true });
    for (const page of [ann, bob, admin]) await visit(page, "buckets");
    await sees(region(ann, "Your buckets"), "of 2 GiB");
    await link(region(bob, "Your buckets"), "drafts").waitFor();
    await link(region(bob, "Shared with you"), "team").waitFor();
    await link(region(admin, "Buckets of other users"), "drafts").waitFor();
    await sees(admin, "of 2 GiB");
    await checkBoth(admin, "all-buckets");
  },

  async "folders come first, names are in natural order, and the chosen order is remembered"() {
    await open(ann, "team/Contracts/", "Lease 2.docx");
    assert.deepEqual(await names(ann), ["Lease 2.docx", "Lease 10.docx"]);
    await open(ann, "team/", "Budget.xlsx");
    assert.deepEqual((await names(ann)).slice(0, 5), [
      "Contracts",
      "Invoices",
      "Photos",
      "Scans",
      "Annual report 2025.pdf",
    ]);
    await checkBoth(ann, "folder");
    await button(ann, "Size").click();
    await ann.reload();
    await link(ann, "Budget.xlsx").waitFor();
    assert.deepEqual((await names(ann)).slice(3, 6), ["Scans", "Brand assets.zip", "Kickoff.pptx"]);
    await button(ann, "Name").click();
  },

  async "Shift and Ctrl select, and a right click acts on the selection"() {
    await open(bob, "team/", "Budget.xlsx");
    await bob.getByLabel("Select Brand assets.zip").check();
    await link(bob, "Customers.csv").click({ modifiers: ["Shift"] });
    await link(bob, "Budget.xlsx").click({ modifiers: ["Control"] });
    assert.deepEqual(await selected(bob), ["Brand assets.zip", "Customers.csv"]);
    await checkBoth(bob, "selection");
    await link(bob, "Customers.csv").click({ button: "right" });
    await menuItem(bob, "Move").waitFor();
    assert.equal(await menuItem(bob, "Rename").count(), 0);
    await check(bob, "context-menu");
    await press(bob, "Escape");
    await button(bob, "Clear selection").click();
    await gone(selection(bob));
  },

  async "keys move, select, open, rename, delete and search"() {
    await store(bob, "/team/Contracts/Old draft.txt", "draft", "text/plain");
    await open(bob, "team/", "Budget.xlsx");
    await press(bob, "ArrowDown", "Space", "Shift+ArrowDown");
    assert.deepEqual(await selected(bob), ["Contracts", "Invoices"]);
    await press(bob, "Escape", "Home", "Enter");
    await link(bob, "Old draft.txt").waitFor();
    assert.equal(await bob.locator(".list-rows :is(a, button, input):not([tabindex='-1'])").count(), 0);
    await bob.keyboard.type("old d");
    await cursorAt(bob, "Old draft.txt");
    await press(bob, "ContextMenu");
    await menuItem(bob, "Details").waitFor();
    await press(bob, "Escape", "F2");
    await submit(bob, "Rename", { "New name": "Older draft.txt" });
    await gone(bob.getByRole("dialog"));
    await cursorAt(bob, "Older draft.txt");
    await press(bob, "Delete");
    await submit(bob, "Delete");
    await gone(bob.getByRole("dialog"));
    await gone(link(bob, "Older draft.txt"));
    await press(bob, "/");
    await bob.keyboard.type("LEASE 1");
    await press(bob, "Enter");
    await sees(bob, "1 result in 2 files");
  },

  async "rows are dragged onto a folder, and onto a breadcrumb"() {
    await open(bob, "team/", "deploy.sh");
    await row(bob, "deploy.sh").dragTo(row(bob, "Invoices"));
    await gone(link(bob, "deploy.sh"));
    await link(bob, "Invoices").click();
    await row(bob, "deploy.sh").dragTo(link(bob.getByRole("navigation", { name: "Folders above" }), "team"));
    await gone(link(bob, "deploy.sh"));
    assert.match(await dfsctl("cat", "dfs://team/deploy.sh"), /make install/);
  },

  async "fault 7: in a long folder, subfolders are on top and Select all takes everything"() {
    await open(ann, "team/Scans/", "scan 1.txt");
    await press(ann, "Control+a");
    await sees(selection(ann), `${(SCANS + 1).toLocaleString("en")} selected`);
    assert.deepEqual((await names(ann)).slice(0, 3), ["unsorted", "scan 1.txt", "scan 2.txt"]);
    await press(ann, "Escape", "End");
    await cursorAt(ann, `scan ${SCANS}.txt`);
    assert((await names(ann)).length < 60);
    await check(ann, "long");
  },

  async "a change does not have a long folder read again"() {
    await open(ann, "team/Scans/", "unsorted");
    const lists = watch(ann, "/api/List");
    await store(bob, "/team/Scans/a new one.txt", "x");
    await store(bob, "/team/Scans/zebra/deep/x.txt", "x");
    await api(bob, "Delete", { file: { path: "/team/Scans/unsorted/last.txt" } });
    await link(ann, "a new one.txt").waitFor();
    await link(ann, "zebra").waitFor();
    await gone(link(ann, "unsorted"));
    lists.end();
    const folderLists = lists.responses
      .filter((response) => response.url().endsWith("/List"))
      .map((response) => response.request().postDataJSON())
      .filter(({ delimiter }) => delimiter);
    assert(folderLists.length > 0 && folderLists.every(({ cursor }) => !cursor), JSON.stringify(folderLists));
  },

  async "fault 7: a file opens in the viewer, and Back returns to the same rows"() {
    await open(ann, "team/Scans/", "scan 2.txt");
    await sees(ann, /1 folder and/);
    await ann.evaluate("scrollTo(0, 24000)");
    await link(ann, "scan 505.txt").click();
    await button(ann, "Next file").click();
    await sees(viewerOf(ann), "scan 506.txt");
    await link(viewerOf(ann), "Details").click();
    await gone(ann.getByRole("grid"));
    await ann.goBack();
    await sees(viewerOf(ann), "scan 506.txt");
    await ann.goBack();
    await gone(viewerOf(ann));
    await cursorAt(ann, "scan 506.txt");
    await ann.waitForFunction("scrollY === 24000");
  },

  async "a folder without an end shows its first page at once, and then says that it has pages"() {
    // console-scale has a real one.
    const { promise: released, resolve: release } = Promise.withResolvers();
    const {
      entries: [{ file }],
      ...real
    } = await api(ann, "List", { bucket: "team", prefix: "deploy.sh" });
    let listed = 0;
    await ann.route("**/api/List", async (route) => {
      const { prefix, delimiter, cursor, limit } = route.request().postDataJSON();
      if (prefix !== "endless/" || !delimiter) return route.fallback();
      if (cursor) await released;
      const first = Number(cursor || 100_000);
      const entry = (_, number) => ({ file: { ...file, path: `/team/endless/${first + number}.log` } });
      listed = Math.max(listed, first + limit - 100_000);
      return route.fulfill({
        json: { ...real, entries: Array.from({ length: limit }, entry), nextCursor: `${first + limit}` },
      });
    });
    await open(ann, "team/endless/", "100000.log");
    release();
    await sees(ann, "are shown in pages");
    assert.equal(await button(ann, "Size").count(), 0);
    await checkBoth(ann, "pages");
    await link(ann, "Next page").click();
    await link(ann, "100250.log").waitFor();
    await ann.getByLabel("Select all on this page").check();
    await sees(selection(ann), "250 selected on this page");
    assert(listed < 11_000);
    await visit(ann, "buckets");
    await ann.unrouteAll({ behavior: "ignoreErrors" });
  },

  async "fault 7: a folder that does not exist says so"() {
    for (const folder of ["team/Contract/", "no-such-bucket/"]) {
      await open(bob, "team/", "Budget.xlsx");
      await visit(bob, `files/${folder}`);
      await sees(bob, "This folder does not exist");
      assert.equal(await button(bob, "Upload files").count(), 0);
    }
    await checkBoth(bob, "missing");
  },

  async "the address above all buckets shows them"() {
    for (const route of ["files/", "files"]) {
      await open(bob, "team/", "Budget.xlsx");
      await visit(bob, route);
      await link(region(bob, "Shared with you"), "team").waitFor();
    }
  },

  async "a search finds names at any depth and in any case, also on a phone"() {
    await carla.setViewportSize(PHONE);
    await open(carla, "team/", "Contracts");
    await searchField(carla).fill("INVOICE");
    await press(carla, "Enter");
    await sees(carla, "2 results");
    assert.deepEqual(await names(carla), ["Invoices", "Invoice 1042.pdf"]);
    assert.deepEqual(await carla.locator(".list mark").allTextContents(), ["Invoice", "Invoice"]);
    await checkBoth(carla, "search");
    await link(carla, "in Invoices/2025").click();
    await carla.getByRole("heading", { name: "2025" }).waitFor();
    await searchField(carla).fill("lease");
    await press(carla, "Enter");
    await sees(carla, "Nothing found");
    await carla.setViewportSize(DESKTOP);
  },

  async "the start page searches all buckets and shared folders, as people type"() {
    await api(bob, "CreateBucket", { name: "letters" });
    await api(ann, "CreateBucket", { name: "private" });
    await api(ann, "ShareFolder", { path: "/private/Trips/", with: "bob", actions: 79 });
    await store(bob, "/letters/2026 Müller.pdf", "x");
    for (const name of ["Trips/Müller in İstanbul.pdf", "Trips/Müller.pdf.bak", "Müller's salary.pdf"])
      await store(ann, `/private/${name}`, "x");
    for (const [text, found] of [
      ["istanbul muller", ["Müller in İstanbul.pdf"]],
      ["muller *.pdf", ["2026 Müller.pdf", "Müller in İstanbul.pdf"]],
    ]) {
      await visit(bob, "buckets");
      await bob.getByRole("heading", { name: "All files" }).waitFor();
      await checkBoth(bob, "start-search");
      await bob.getByRole("searchbox", { name: "Search all files" }).fill(text);
      await press(bob, "Enter");
      await sees(bob, new RegExp(`^${found.length} results? in`));
      assert.deepEqual((await names(bob)).sort(), found);
    }
    await checkBoth(bob, "search-all");
    await link(bob, "in private/Trips").click();
    await bob.getByRole("heading", { name: "Trips" }).waitFor();
  },

  async "Trash in the navigation leads to each trash that its user may open"() {
    await api(bob, "Delete", { file: { path: "/private/Trips/Müller.pdf.bak" } });
    for (const page of [bob, carla]) await link(page.getByRole("navigation", { name: "Main" }), "Trash").click();
    await sees(carla, "You have no trash");
    await link(region(bob, "Shared with you"), "team").waitFor();
    await checkBoth(bob, "trashes");
    await link(bob, "Trips").click();
    await button(bob, "Restore Müller.pdf.bak").waitFor();
  },

  async "a long search shows its progress, stops and continues"() {
    const { promise: released, resolve: release } = Promise.withResolvers();
    await ann.route("**/api/FindNames", async (route) => {
      const request = route.request().postDataJSON();
      if (request.cursor) await released;
      await route.continue({ postData: JSON.stringify({ ...request, limit: 30 }) });
    });
    await visit(ann, "search/team/?q=img_");
    await sees(ann, "Searching… 30 results");
    await button(ann, "Stop").click();
    await sees(ann, "There is more to search");
    await check(ann, "search-stopped");
    release();
    await button(ann, "Continue").click();
    await sees(ann, new RegExp(`^${PHOTOS} results in [\\d,]+ files$`));
    await ann.unrouteAll({ behavior: "ignoreErrors" });
  },

  async "the first screen of thumbnails costs under a twentieth of its photos"() {
    await open(ann, "team/Photos/", photoName(1));
    const thumbnails = watch(ann, "/thumbnail?");
    const originals = watch(ann, "/content?");
    await button(ann, "Show as grid").click();
    const onScreen = await ann.waitForFunction(() => {
      const tiles = [...document.querySelectorAll(".as-tiles .list-row")];
      const visible = tiles.filter((tile) => tile.getBoundingClientRect().top < innerHeight);
      const isLoaded = visible.length > 0 && visible.every((tile) => tile.querySelector("img.loaded"));
      return isLoaded && visible.map((tile) => tile.querySelector("bdi").textContent);
    });
    const paths = (await onScreen.jsonValue()).map((name) => `/team/Photos/${name}`);
    await checkBoth(ann, "grid");
    thumbnails.end();
    originals.end();
    const { entries } = await api(ann, "List", { bucket: "team", prefix: "Photos/" });
    const full = entries.reduce((total, { file }) => total + (paths.includes(file.path) ? Number(file.size) : 0), 0);
    const lengths = new Map(
      thumbnails.responses.map((response) => [response.url(), Number(response.headers()["content-length"])]),
    );
    const small = [...lengths.values()].reduce((total, length) => total + length, 0);
    console.log(
      `${paths.length} of ${PHOTOS} photos on the screen: ${full} bytes; ${lengths.size} thumbnails: ${small} bytes`,
    );
    assert(small > 0 && small < full / 20);
    assert(lengths.size <= paths.length + 12 && lengths.size < PHOTOS);
    assert.equal(originals.responses.length, 0);
    await ann.getByRole("grid").focus();
    await press(ann, "Home", "ArrowRight");
    await cursorAt(ann, photoName(2));
    await button(ann, "Show as list").click();
  },

  async "fault 6: a viewer gets no button that she may not use"() {
    await open(carla, "team/", "Budget.xlsx");
    for (const name of ["Upload files", "New folder"]) assert.equal(await button(carla, name).count(), 0);
    assert.deepEqual(await offered(carla, "More"), ["Download as zip", "Activity"]);
    const changing = (labels) => labels.filter((label) => /Rename|Move|Delete/.test(label));
    assert.deepEqual(changing(await offered(carla, "Actions for Budget.xlsx")), []);
    await carla.getByLabel("Select Budget.xlsx").check();
    assert.deepEqual(changing(await selection(carla).getByRole("button").allTextContents()), []);
    await press(carla, "F2", "Delete");
    await checkBoth(carla, "read-only");
    assert.equal(await carla.locator("dialog[open], .list-row[draggable=true]").count(), 0);
    await visit(carla, "machines");
    await sees(carla, "This page is for administrators");

    for (const [page, mayManage] of [
      [bob, false],
      [ann, true],
      [admin, true],
    ]) {
      await open(page, "team/", "Budget.xlsx");
      const labels = await offered(page, "More");
      assert.deepEqual(labels.slice(4), ["Trash", "History", "Activity", ...(mayManage ? ["Bucket settings"] : [])]);
    }
  },

  async "the holder of a folder finds it, and nothing outside of it"() {
    await api(ann, "Copy", {
      from: { path: `/team/Photos/${photoName(1)}` },
      to: "/team/Invoices/2025/IMG_receipt.jpg",
    });
    await api(ann, "ShareFolder", { path: "/team/Invoices/2025/", with: "jonas", actions: 3 });
    await store(ann, "/team/Invoices/2025/March/paid.txt", "x");
    await open(ann, "team/Invoices/", "2025");
    await row(ann, "2025").getByRole("img", { name: "Shared with jonas" }).waitFor();
    await visit(jonas, "buckets");
    await link(region(jonas, "Shared with you"), "2025").waitFor();
    await checkBoth(jonas, "start");
    await link(jonas, "2025").click();
    await link(jonas, "March").click();
    await link(jonas, "paid.txt").waitFor();
    const crumbs = jonas.getByRole("navigation", { name: "Folders above" });
    await link(crumbs, "2025").waitFor();
    assert.deepEqual(await crumbs.getByRole("link").allTextContents(), ["All files", "2025"]);

    await visit(jonas, "search/team/Invoices/2025/?q=img");
    await sees(jonas, "1 result");
    assert.deepEqual(await names(jonas), ["IMG_receipt.jpg"]);
    await button(jonas, "Show as grid").click();
    await jonas.locator(".thumbnail img.loaded").waitFor();
    await visit(jonas, "search/team/?q=img");
    await sees(jonas, /not shared with you/);
    assert.doesNotMatch(await jonas.locator("main").innerText(), /IMG_|dfsctl/);
    await check(jonas, "refused");
    await assert.rejects(api(jonas, "FindNames", { bucket: "team", prefix: "", text: "img" }));

    // The gateway has this thumbnail in its cache.
    const path = `/team/Photos/${photoName(1)}`;
    const { version } = await api(ann, "Stat", { file: { path } });
    const status = (page) =>
      page.evaluate(async (url) => (await fetch(url)).status, `/thumbnail?${new URLSearchParams({ path, version })}`);
    assert.equal(await status(ann), 200);
    assert([403, 404].includes(await status(jonas)));
  },

  async "setup: a folder for slips of the hand"() {
    await putFiles("/team/Slips/", { "outer/inner/deep.txt": "x", "x.txt": "x", "y.txt": "y", "z.txt": "z" });
  },

  async "a double click on a folder goes one level down, also in the folder picker"() {
    await open(bob, "team/Slips/", "x.txt");
    await link(bob, "outer").click();
    await clickAgain(bob, link(bob, "inner"));
    assert.equal(await bob.evaluate("location.hash"), "#/files/team/Slips/outer/");
    await open(bob, "team/Slips/", "x.txt");
    await bob.getByLabel("Select x.txt").check();
    await button(selection(bob), "Move").click();
    const picker = bob.getByRole("dialog");
    await button(picker, "outer").click();
    await clickAgain(bob, button(picker, "inner"));
    assert.equal((await picker.locator("[aria-current=location]").textContent()).trim(), "outer");
    await button(picker, "Cancel").click();
  },

  async "a menu outside of the selection takes the selection with it"() {
    await open(bob, "team/Slips/", "x.txt");
    await bob.getByLabel("Select x.txt").check();
    await link(bob, "z.txt").click({ button: "right" });
    await menuItem(bob, "Delete").waitFor();
    assert.deepEqual(await selected(bob), ["z.txt"]);
    await press(bob, "Escape");
    await bob.getByRole("grid").press("ArrowUp");
    await press(bob, "ContextMenu");
    await menuItem(bob, "Delete").waitFor();
    assert.deepEqual(await selected(bob), ["y.txt"]);
    await press(bob, "Escape");
  },

  async "Delete names its files, and a late question does not replace that of a newer selection"() {
    await open(bob, "team/Slips/", "x.txt");
    const { promise: held, resolve: hold } = Promise.withResolvers();
    await bob.route("**/api/GetBucket", (route) => hold(route), { times: 1 });
    for (const name of ["x.txt", "y.txt"]) await bob.getByLabel(`Select ${name}`).check();
    await press(bob, "Delete");
    const late = await held;
    await bob.getByLabel("Select x.txt").uncheck();
    await bob.getByLabel("Select z.txt").check();
    await press(bob, "Delete");
    await sees(bob.getByRole("dialog"), "y.txt, z.txt");
    await late.continue();
    await (await late.request().response()).finished();
    await api(bob, "WhoAmI", {});
    assert.match(await bob.getByRole("dialog").innerText(), /y\.txt, z\.txt/);
    await submit(bob, "Cancel");
  },

  async "an Enter that is held chooses nothing in the menu or dialog that it has opened"() {
    await open(bob, "team/Slips/", "x.txt");
    await button(bob, "More").focus();
    for (const opened of [menuItem(bob, "New folder"), bob.getByRole("dialog")]) {
      await bob.keyboard.down("Enter");
      await opened.waitFor();
      // It would create a folder.
      await bob.keyboard.insertText("held");
      await bob.keyboard.down("Enter");
      await bob.keyboard.up("Enter");
      assert(await opened.isVisible());
    }
    assert.equal(await button(bob, "Create").getAttribute("aria-disabled"), "false");
    await submit(bob, "Cancel");
  },

  async "Go to name shows the file of that name too"() {
    await open(bob, "team/Slips/?after=y.txt", "z.txt");
    assert.deepEqual(await names(bob), ["y.txt", "z.txt"]);
  },

  async "the photo in the viewer cannot be dropped on its folder as an upload"() {
    await visit(bob, `files/team/Photos/?open=${photoName(1)}`);
    assert.equal(await viewerOf(bob).locator(".media img").getAttribute("draggable"), "false");
  },

  async "the error of a form is scrolled into view above a phone's keyboard"() {
    await visit(bob, "buckets");
    await button(bob, "New bucket").click();
    await bob.setViewportSize({ ...PHONE, height: 220 });
    await bob.getByRole("dialog").getByLabel("Name").fill("team");
    await press(bob, "Enter");
    await sees(bob, "The name team is taken");
    const [dialog, error] = [bob.getByRole("dialog"), bob.getByRole("dialog").getByRole("alert")];
    const bottom = (locator) => locator.evaluate((element) => element.getBoundingClientRect().bottom);
    assert((await bottom(error)) <= (await bottom(dialog)));
    await bob.setViewportSize(DESKTOP);
    await submit(bob, "Cancel");
  },

  async "a question ends with its session, and all tabs follow a logout and the next login"() {
    const page = await newPage(origin);
    await logIn(page, "bob");
    await button(page, "Log out").waitFor();
    await open(page, "team/Slips/", "x.txt");
    await page.getByLabel("Select x.txt").check();
    await press(page, "Delete");
    await page.getByRole("dialog").waitFor();
    await page.context().clearCookies();
    await assert.rejects(api(page, "WhoAmI", {}));
    await logIn(page, "bob");
    await link(page, "x.txt").waitFor();
    assert.equal(await page.getByRole("dialog").count(), 0);

    // This view asks the server nothing by itself.
    const other = await page.context().newPage();
    await visit(other, "nothing");
    await sees(other.locator(".account"), "bob");
    await button(page, "Log out").click();
    await sees(other, "Your session has ended");
    await page.waitForURL(`${origin}/`);
    await logIn(page, "carla");
    await sees(other.locator(".account"), "carla");
    await page.context().close();
  },
});
