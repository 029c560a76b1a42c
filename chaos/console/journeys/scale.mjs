// scale.mjs KEYS: one folder with many keys. Prints how long the page takes, and asserts only what does not depend on time.
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { administrator, dfsctl, journey, link, localFile, origin, sees, visit } from "./harness.mjs";

const KEYS = Number(process.argv[2]);
const BATCH = Math.min(20_000, Math.ceil(KEYS / 2));
const JUMPS = 20;
const name = (n) => `key-${String(n).padStart(8, "0")}`;

const page = await administrator();
await dfsctl("bucket", "create", "large");
for (let first = 0; first < KEYS; first += BATCH) {
  for (let n = first; n < Math.min(KEYS, first + BATCH); n++) localFile(`keys/${name(n)}`, "");
  await dfsctl("put", "-q", "-r", "keys", "dfs://large/");
  rmSync("keys", { recursive: true });
  // Each key is a put of its own, so a large run spends nearly all of its time here.
  console.log(`  ${process.uptime().toFixed(0).padStart(3)} s  ${Math.min(KEYS, first + BATCH)} keys are stored`);
}

/** The page's clock when its first row shows this key. */
async function shownAt(n) {
  const shown = (key) => document.querySelector(".list-row")?.textContent.includes(key) && performance.now();
  return (await page.waitForFunction(shown, name(n))).jsonValue();
}

/** The `limit` of each listing that the page has asked for. */
const limits = [];
page.on("request", (request) => request.url().endsWith("/api/List") && limits.push(request.postDataJSON().limit));

await journey({
  async "the first rows appear"() {
    await page.goto("about:blank");
    await page.goto(`${origin}/#/files/large/keys/`, { waitUntil: "commit" });
    console.log(`first rows of ${KEYS} keys: ${(await shownAt(0)).toFixed(0)} ms after navigation`);
    // Asking again for each of about 100 modules made the first rows twice as late.
    const loaded = await page.evaluate(() => performance.getEntriesByType("resource").map((entry) => entry.toJSON()));
    const main = loaded.find(({ name }) => name.endsWith("/main.js"));
    if (!process.env.CONSOLE_PAGE) assert.equal(main.transferSize, 0, "the login has loaded it already");
  },

  async "the folder is loaded whole, or says that it is too large"() {
    if (KEYS > 10_001) {
      await sees(page, "are shown in pages");
      const asked = limits.reduce((total, limit) => total + limit, 0);
      console.log(`${limits.length} listings asked for ${asked} entries`);
      return assert.ok(asked < 12_000);
    }
    await sees(page, `${KEYS.toLocaleString("en")} files`);
    await page.keyboard.press("End");
    await link(page, name(KEYS - 1)).waitFor();
  },

  async "a jump shows the keys from a name on, and the page stays small"() {
    await visit(page, "files/large/keys/?after=key");
    const times = [];
    for (let jump = 1; jump <= JUMPS; jump++) {
      const n = Math.floor(((KEYS - 2) * jump) / JUMPS);
      await page.evaluate("scrollTo(0, 0)");
      const began = await page.evaluate("performance.now()");
      await page.locator("[aria-label='Go to name']").fill(name(n));
      times.push(Math.round((await shownAt(n)) - began));
      assert.ok((await page.locator(".list-row").count()) <= 200);
    }
    times.sort((one, other) => one - other);
    const { usedSize } = await (await page.context().newCDPSession(page)).send("Runtime.getHeapUsage");
    console.log(`jumps: median ${times[JUMPS / 2]} ms, longest ${times.at(-1)} ms; heap ${usedSize >> 20} MiB`);
    assert.ok(usedSize < 100e6);
  },
});
