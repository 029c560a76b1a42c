// What all journeys need: dfsctl, a browser for each person, and the checks that every view must pass.
//
// CONSOLE_PAGE=gateway/console   takes the page from this folder, so that a change of it needs no build.
// CONSOLE_SCREENSHOTS=FOLDER     gets a picture of each view that is checked.
// CONSOLE_WAIT_SECONDS=20        gives up sooner on what does not appear.
// CONSOLE_URL, CONSOLE_CERTIFICATE   a console that is not that of a development cluster. Names in .test are this machine.
// CHAOS_CASES="one,another"      runs only the steps whose names contain one of these, and those that begin with "setup".
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash, X509Certificate } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { servePageFrom } from "./page-from-disk.mjs";

const PATIENCE_MS = 1000 * Number(process.env.CONSOLE_WAIT_SECONDS ?? 120);
export const PASSWORD = "seven ripe quinces";
export const DESKTOP = { width: 1360, height: 860 };
export const PHONE = { width: 390, height: 800 };

export async function dfsctl(...args) {
  return (await promisify(execFile)(process.env.DFSCTL, args, { maxBuffer: 1 << 26 })).stdout;
}
export const json = async (...args) => JSON.parse(await dfsctl("--output", "json", ...args));

export function localFile(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return resolve(path);
}

/** As the administrator. `folder` is like "/bucket/a/", and `files` has contents by relative path. */
export async function putFiles(folder, files) {
  const local = mkdtempSync("files-");
  const paths = Object.entries(files).map(([path, content]) => {
    localFile(join(local, path), content);
    return join(local, path.split("/")[0]);
  });
  await dfsctl("put", "-q", "-r", ...new Set(paths), `dfs:/${folder}`);
}

/** Servers are called m1, g1, n1, n2 and so on. */
export const kill = (...servers) => dfsctl("dev", "kill", ...servers);
export const start = (...servers) => dfsctl("dev", "start", ...servers);

export const loginUrl = process.env.CONSOLE_URL ?? (await json("dev", "console")).url;
export const origin = new URL(loginUrl).origin;
const certificate = new X509Certificate(
  readFileSync(process.env.CONSOLE_CERTIFICATE ?? join(dirname(process.env.DFSCTL_CONFIG), "g1/cert.pem")),
);
const gatewayKey = certificate.publicKey.export({ type: "spki", format: "der" });

export const launch = (args, env = process.env) =>
  chromium.launch({
    executablePath: process.env.CHROMIUM,
    env,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--no-proxy-server",
      "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
      ...args,
    ],
  });

const browser = await launch([
  `--ignore-certificate-errors-spki-list=${createHash("sha256").update(gatewayKey).digest("base64")}`,
]);
const violations = [];

/** A browser profile of its own. */
export async function newPage(url, options = {}) {
  const context = await browser.newContext({ viewport: DESKTOP, locale: "en-GB", ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  if (process.env.CONSOLE_PAGE) await servePageFrom(process.env.CONSOLE_PAGE, context, origin);
  const page = await context.newPage();
  const isOurs = () => page.url().startsWith(origin) || new URL(page.url()).pathname.startsWith("/s/");
  const violation = (text) => isOurs() && violations.push(text);
  page.on("pageerror", (error) => violation(error.stack));
  page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && violation(message.text()));
  page.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") violation(`a script has opened a dialog: ${dialog.message()}`);
    return dialog.accept();
  });
  await page.goto(url);
  return page;
}

/** Somebody without an account. The web port has a certificate of the cluster's own CA. */
export const recipient = (url, options) => newPage(url, { ignoreHTTPSErrors: true, ...options });

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const link = (scope, name) => scope.getByRole("link", { name, exact: true });
export const row = (scope, text) => scope.getByRole("row").filter({ hasText: text });
export const region = (scope, name) => scope.getByRole("region", { name, exact: true });
export const menuItem = (page, name) => page.getByRole("menu").getByText(name, { exact: true });
export const tab = (scope, name) => scope.getByRole("tab", { name, exact: true });
export const sees = (scope, text) => scope.getByText(text).first().waitFor();
export const gone = (locator) => locator.waitFor({ state: "hidden" });
export const visit = (page, route) => page.goto(`${origin}/#/${route}`);

/** Fills in the open dialog by the labels of its fields, and submits it. */
export async function submit(page, action, values = {}) {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(values)) {
    const field = dialog.getByLabel(new RegExp(`^${label}`));
    await (value.label ? field.selectOption(value) : field.fill(value));
  }
  await button(dialog, action).click();
}

/** By keyboard. */
export async function logIn(page, user, password = PASSWORD) {
  await page.getByLabel("User name").fill(user);
  await page.keyboard.press("Tab");
  await page.keyboard.insertText(password);
  await page.keyboard.press("Enter");
}

export async function administrator() {
  const page = await newPage(loginUrl);
  await button(page, "Log out").waitFor();
  return page;
}

/** For setting up what a journey is not about. */
export const api = (page, ...call) =>
  page.evaluate(async (args) => (await import("/assets/lib/api.js")).call(...args), call);

export const store = (page, path, content, type = "") =>
  page.evaluate(
    async ([path, content, type]) => {
      await (await import("/assets/files/transfer.js")).put({ path, if_version: "0" }, new Blob([content], { type }));
    },
    [path, content, type],
  );

export async function newUser(admin, name, options) {
  await api(admin, "CreatePrincipal", { name, role: "ROLE_USER" });
  await api(admin, "SetPassword", { user: name, password: PASSWORD });
  const page = await newPage(origin, options);
  await logIn(page, name);
  await button(page, "Log out").waitFor();
  return page;
}

/** A new bucket of Ann's, which Bob can edit and Carla can read. Once for a journey, like `administrator`. */
export async function team(bucket = "team") {
  const admin = await administrator();
  const owner = await newUser(admin, "ann");
  const editor = await newUser(admin, "bob");
  const viewer = await newUser(admin, "carla");
  const { nodes } = await api(admin, "ListNodes", {});
  await api(owner, "CreateBucket", { name: bucket, ...(nodes.length === 1 && { policy: { target: 1 } }) });
  await api(owner, "ShareBucket", { bucket, with: "bob", actions: 79 });
  await api(owner, "ShareBucket", { bucket, with: "carla", actions: 3 });
  return { admin, owner, editor, viewer };
}

/** The address of a new share link. */
export async function shareLink(page, path, terms = {}) {
  const { urlPath } = await api(page, "NewLink", { path, lifetimeMs: 0, password: "", maxUses: 0, ...terms });
  const webUrl = await page.evaluate(async () => (await import("/assets/lib/api.js")).options.webUrl);
  return webUrl.replace(/\/+$/, "") + urlPath;
}

export async function upload(page, label, files) {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button(page, label).click()]);
  await chooser.setFiles(files);
}

/** Runs in the page. */
function tooWide() {
  const boxes = [...document.querySelectorAll("table, .card, .button, .menu")];
  const box = boxes.find((box) => !box.closest(".scrolls *") && box.getBoundingClientRect().right > innerWidth);
  return box?.outerHTML.slice(0, 200) ?? (document.documentElement.scrollWidth > innerWidth ? "the page" : null);
}

let checks = 0;

/** No violation of axe's rules or of the Content Security Policy, and nothing wider than the screen. */
export async function check(page, name = String(++checks)) {
  await gone(page.locator(".skeleton").first());
  // First, so that a failure has its picture.
  if (process.env.CONSOLE_SCREENSHOTS) {
    const path = join(process.env.CONSOLE_SCREENSHOTS, `${basename(process.argv[1], ".mjs")}-${name}.png`);
    // Hiding the caret would take an inline style.
    await page.screenshot({ path, caret: "initial" });
  }
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const found = await page.evaluate("axe.run({ resultTypes: ['violations'] }).then((result) => result.violations)");
  assert.deepEqual(
    found.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
    [],
  );
  assert.equal(await page.evaluate(tooWide), null);
  assert.deepEqual(violations, []);
}

/** Checks a view at a desk in light colors, and on a phone in dark ones. A resize closes menus. */
export async function checkBoth(page, name) {
  const before = page.viewportSize();
  for (const [suffix, viewport, colorScheme] of [
    ["", DESKTOP, "light"],
    ["-phone", PHONE, "dark"],
  ]) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    await page.evaluate("new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))");
    await check(page, name + suffix);
  }
  await page.setViewportSize(before);
  await page.emulateMedia({ colorScheme: "light" });
}

function chosen(steps) {
  const all = Object.entries(steps);
  const parts = (process.env.CHAOS_CASES ?? "").split(/\s*,\s*/).filter(Boolean);
  for (const part of parts)
    assert(
      all.some(([name]) => name.includes(part)),
      `no step has "${part}" in its name`,
    );
  return all.filter(([name]) => !parts.length || name.startsWith("setup") || parts.some((part) => name.includes(part)));
}

/** Runs the steps in order. A failure prints what each browser shows. */
export async function journey(steps) {
  try {
    for (const [name, step] of chosen(steps)) {
      console.log(`  ${process.uptime().toFixed(0).padStart(3)} s  ${name}`);
      await step();
      assert.deepEqual(violations, []);
    }
  } catch (error) {
    process.exitCode = 1;
    for (const page of browser.contexts().flatMap((context) => context.pages())) {
      console.log(page.url(), JSON.stringify((await page.evaluate("document.body?.innerText ?? ''")).slice(-1000)));
    }
    // Last, because summaries repeat only the last lines.
    console.log(violations, error.stack?.split("\n").slice(0, 20).join("\n") ?? error);
  } finally {
    await browser.close();
  }
}
