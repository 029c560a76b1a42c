// Downloads from a link over HTTPS, in browsers that check certificates as those of users do.
//
// With a certificate that was accepted by hand, Chromium cancelled each download by `<a download>` that found no open connection.
// So a relay cuts all connections before every other download, as an idle timeout does.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { dirname, join, resolve } from "node:path";
import { administrator, api, journey, launch, link, putFiles, shareLink } from "./harness.mjs";

const DOWNLOADS = 20;
const FILES = { "notes.txt": "text that a browser could show", "data.bin": "x".repeat(300_000) };

const admin = await administrator();
await api(admin, "CreateBucket", { name: "team", policy: { target: 1 } });
await putFiles("/team/out/", FILES);

async function relayTo(url) {
  const { hostname, port } = url;
  const sockets = new Set();
  const server = createServer((near) => {
    const far = connect(port, hostname);
    for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  url.port = server.address().port;
  return () => {
    for (const socket of sockets) socket.destroy();
  };
}

async function downloadOften(isTrusted, path, terms, nameOf) {
  const home = resolve(mkdtempSync("home-"));
  if (isTrusted) {
    const database = join(home, ".pki/nssdb");
    mkdirSync(database, { recursive: true });
    const ca = join(dirname(process.env.DFSCTL_CONFIG), "ca.pem");
    execFileSync("certutil", ["-d", `sql:${database}`, "-N", "--empty-password"]);
    execFileSync("certutil", ["-d", `sql:${database}`, "-A", "-t", "C,,", "-n", "cluster", "-i", ca]);
  }
  const url = new URL(await shareLink(admin, path, terms));
  assert.equal(url.protocol, "https:");
  const cutConnections = await relayTo(url);
  const browser = await launch([], { ...process.env, HOME: home });
  try {
    const page = await browser.newPage();
    if (isTrusted) await page.goto(url.href);
    else {
      await assert.rejects(page.goto(url.href), /ERR_CERT_AUTHORITY_INVALID/);
      await page.click("#details-button");
      await page.click("#proceed-link");
    }
    const failures = [];
    for (let turn = 0; turn < DOWNLOADS; turn++) {
      const name = nameOf(turn);
      const control = link(page, path.endsWith("/") ? `Download ${name}` : "Download");
      await control.waitFor();
      if (turn % 2) cutConnections();
      const [file] = await Promise.all([page.waitForEvent("download"), control.click()]);
      if (await file.failure()) failures.push(`${turn}: ${await file.failure()}`);
      else assert.deepEqual([file.suggestedFilename(), readFileSync(await file.path(), "utf8")], [name, FILES[name]]);
      // Chromium drops downloads that follow each other faster than a person clicks.
      await page.waitForTimeout(150);
    }
    assert.deepEqual(failures, []);
  } finally {
    await browser.close();
    cutConnections();
  }
}

await journey({
  async "twenty downloads with a trusted certificate arrive, and each counts once"() {
    await downloadOften(true, "/team/out/data.bin", { maxUses: 100 }, () => "data.bin");
    assert.equal((await api(admin, "ListLinks", {})).links[0].uses, String(DOWNLOADS));
  },

  async "twenty downloads with a certificate that was accepted by hand arrive"() {
    await downloadOften(false, "/team/out/", {}, (turn) => (turn % 4 < 2 ? "notes.txt" : "data.bin"));
  },
});
