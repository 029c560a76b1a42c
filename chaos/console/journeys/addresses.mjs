// addresses.mjs JSON: the console of `dfsctl serve` under another name than localhost, over plain HTTP or through a proxy.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import {
  button,
  journey,
  link,
  localFile,
  logIn,
  menuItem,
  newPage,
  origin,
  putFiles,
  recipient,
  sees,
  submit,
  tab,
  upload,
  visit,
} from "./harness.mjs";

const { user, password, bucket, s3Url, webUrl } = JSON.parse(process.argv[2]);
const page = await newPage(origin);

async function choose(menu, item) {
  await button(page, menu).click();
  await menuItem(page, item).click();
}

async function download(menu, item) {
  const [file] = await Promise.all([page.waitForEvent("download"), choose(menu, item)]);
  return readFileSync(await file.path());
}

await journey({
  async "the key pair logs in, and the session is renewed"() {
    const hasTls = origin.startsWith("https:");
    assert.equal(await page.evaluate("isSecureContext"), hasTls);
    await logIn(page, user, password);
    await button(page, "Log out").waitFor();
    assert.deepEqual(
      (await page.context().cookies()).map(({ secure }) => secure),
      [hasTls, hasTls],
    );
    await page.context().clearCookies({ name: /access/ });
    await page.reload();
    await button(page, "Log out").waitFor();
  },

  async "a change arrives by WebSocket"() {
    await putFiles(`/${bucket}/web/`, { "first.txt": "first" });
    const greeted = page
      .waitForEvent("websocket")
      .then((socket) => socket.waitForEvent("framereceived").then(() => socket));
    const [socket] = await Promise.all([greeted, visit(page, `files/${bucket}/web/`)]);
    const told = socket.waitForEvent("framereceived", ({ payload }) => payload.includes("second.txt"));
    await link(page, "first.txt").waitFor();
    await Promise.all([told, putFiles(`/${bucket}/web/`, { "second.txt": "second" })]);
    await link(page, "second.txt").waitFor();
  },

  async "files are uploaded, downloaded and renamed"() {
    const large = randomBytes(9 << 20);
    await upload(page, "Upload files", [localFile("large.bin", large), localFile("small.txt", "small")]);
    await sees(page, "2 files uploaded");
    assert(large.equals(await download("Actions for large.bin", "Download")));
    assert((await download("More", "Download as zip")).includes("small.txt"));
    await choose("Actions for small.txt", "Rename");
    await submit(page, "Rename", { "New name": "note.txt" });
    await link(page, "note.txt").waitFor();
  },

  async "a share link and a new key have the public address"() {
    await button(page, "Share").click();
    await tab(page, "Link").click();
    await submit(page, "Create link");
    const shared = await page.getByLabel("Share link").inputValue();
    assert(shared.startsWith(`${webUrl}/s/`), shared);
    await submit(page, "Copy");
    await sees(page, "Copied");
    await page.keyboard.press("Escape");
    await visit(page, "keys");
    await button(page, "New S3 key").click();
    await page.getByLabel(/^Label/).press("Control+V");
    assert.equal(await page.getByLabel(/^Label/).inputValue(), shared);
    await submit(page, "Create", { Label: "laptop", "Your current": password });
    assert.equal(await page.getByLabel("Endpoint").inputValue(), s3Url);
    await sees(await recipient(shared), "note.txt");
  },

  async "a lock keeps other tabs out until its tab is closed"() {
    const other = await page.context().newPage();
    await other.goto(origin);
    for (const tab of [page, other])
      await tab.evaluate("import('/assets/lib/locks.js').then((all) => { window.locks = all })");
    await other.evaluate(() => new Promise((held) => locks.withLock("a", () => new Promise(() => held()))));
    const isFree = (name) => page.evaluate((name) => locks.tryLock(name, async (isHeld) => isHeld), name);
    assert.deepEqual([await isFree("a"), await isFree("b")], [false, true]);
    await Promise.all([page.evaluate(() => locks.withLock("a", async () => {})), other.close()]);
  },
});
