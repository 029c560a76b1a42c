// What all journeys need: dfsctl, a browser for each person, and the checks that every view must pass.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { promisify } from "node:util";
import axe from "axe-core";
import { chromium } from "playwright-core";

const PATIENCE_MS = 120_000;
export const PASSWORD = "seven ripe quinces";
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

export const loginUrl = (await json("dev", "console")).url;
export const origin = new URL(loginUrl).origin;
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
  ],
});
const violations = [];

/** A browser profile of its own. */
export async function newPage(url, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 860 }, locale: "en-GB", ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  const violation = (text) => page.url().startsWith(origin) && violations.push(text);
  page.on("pageerror", (error) => violation(error.stack));
  page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && violation(message.text()));
  page.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") violation(`a script has opened a dialog: ${dialog.message()}`);
    return dialog.accept();
  });
  await page.goto(url);
  return page;
}

export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const link = (scope, name) => scope.getByRole("link", { name, exact: true });
export const row = (scope, text) => scope.getByRole("row").filter({ hasText: text });
export const region = (scope, name) => scope.getByRole("region", { name, exact: true });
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

export async function upload(page, label, files) {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button(page, label).click()]);
  await chooser.setFiles(files);
}

/** No violation of axe's rules, and nothing wider than the screen. */
export async function checkView(page) {
  await gone(page.locator(".skeleton").first());
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const found = await page.evaluate("axe.run({ resultTypes: ['violations'] }).then((result) => result.violations)");
  assert.deepEqual(
    found.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
    [],
  );
  const overflows = (all) => all.some((element) => element.getBoundingClientRect().right > innerWidth);
  assert.equal(await page.locator("table, .card, .button").evaluateAll(overflows), false, "wider than the screen");
}

/** Runs the steps in order. A failure prints what each browser shows. */
export async function journey(steps) {
  try {
    for (const [name, step] of Object.entries(steps)) {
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
