// Photos get thumbnails and a viewer, documents are shown, and hostile files neither run nor fetch anything.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { crc32, deflateSync } from "node:zlib";
import {
  api,
  button,
  check,
  checkBoth,
  DESKTOP,
  gone,
  journey,
  json,
  link,
  origin,
  PHONE,
  putFiles,
  region,
  sees,
  team,
  visit,
} from "./harness.mjs";
import { officeFiles, pdf, photo, photos } from "./samples.mjs";

const MEMORY_CAP_KIB = 32 << 10;
const SCRIPT = "localStorage.ran = 1";

const { admin, owner, editor, viewer } = await team();
const viewerOf = (page) => page.locator("dialog.viewer");
/** Waits until the viewer shows this picture, and returns its size in pixels. */
async function picture(page, name) {
  const image = viewerOf(page).locator('[aria-busy="false"]').getByAltText(name, { exact: true });
  return image.evaluate((image) => [image.naturalWidth, image.naturalHeight]);
}

async function open(page, folder, name) {
  await visit(page, `files/team/${folder}/?open=${encodeURIComponent(name)}`);
  await viewerOf(page).getByRole("heading", { name, exact: true }).waitFor();
  return viewerOf(page);
}

/** A valid black image with one bit for each pixel. Its file is small, and a decoder makes a byte of each bit. */
function blackPng(width, height) {
  const number = (value) => Buffer.from(value.toString(16).padStart(8, "0"), "hex");
  const chunk = (type, ...parts) => {
    const body = Buffer.concat([Buffer.from(type), ...parts]);
    return Buffer.concat([number(body.length - 4), body, number(crc32(body))]);
  };
  return Buffer.concat([
    Buffer.from("89504e470d0a1a0a", "hex"),
    chunk("IHDR", number(width), number(height), Buffer.from([1, 0, 0, 0, 0])),
    chunk("IDAT", deflateSync(Buffer.alloc((1 + width / 8) * height))),
    chunk("IEND"),
  ]);
}

function silence() {
  const head = "52494646641f000057415645666d74201000000001000100401f0000401f00000100080064617461401f0000";
  return Buffer.concat([Buffer.from(head, "hex"), Buffer.alloc(8000, 128)]);
}

/** The numbers of the pages that are painted. */
const paintedPages = (scope) =>
  scope.locator(".pdf-page:has(canvas)").evaluateAll((pages) => pages.map((page) => Number(page.ariaLabel.slice(5))));

let album;

await journey({
  // First, while nothing else has raised the gateway's peak.
  async "an image past the limits is refused, and the gateway's memory stays"() {
    await putFiles("/team/large/", { "pixels.png": blackPng(20_000, 20_000), "memory.png": blackPng(11_000, 10_900) });
    const { pid } = (await json("dev", "status")).servers.find(({ id }) => id === "g1");
    const peak = () => Number(readFileSync(`/proc/${pid}/status`, "utf8").match(/VmHWM:\s*(\d+)/)[1]);
    const before = peak();
    for (const name of ["pixels.png", "memory.png"]) {
      const begun = Date.now();
      const ask = async (url) => (await (await fetch(url)).json()).code;
      assert.equal(await viewer.evaluate(ask, `/thumbnail?path=/team/large/${name}&size=viewer`), "limit_exceeded");
      assert(Date.now() - begun < 10_000);
    }
    console.log(`         the gateway's peak has grown by ${peak() - before} KiB`);
    assert(peak() - before < MEMORY_CAP_KIB, `the gateway has grown by ${peak() - before} KiB`);

    const originals = [];
    viewer.on("request", (request) => /\/content.*large/.test(request.url()) && originals.push(request.url()));
    await sees(await open(viewer, "large", "pixels.png"), "This image is too large");
    await checkBoth(viewer, "too-large");
    assert.deepEqual(originals, []);
  },

  async "setup: photos and documents"() {
    album = await photos(admin, 8, { scenes: 4 });
    album["Upright.jpg"] = await photo(admin, { scene: 5, width: 900, height: 600, orientation: 6 });
    await putFiles("/team/photos/", album);
    await putFiles("/team/office/", {
      ...officeFiles(),
      "Handbook.pdf": pdf(Array.from({ length: 40 }, (_, page) => [`Chapter ${page + 1}`, "Read it all."])),
      "Export.csv": Buffer.from("\ufeffStadt\tZahl\r\nŁódź\t7\r\n", "utf16le"),
      "server.log": Array.from({ length: 100_000 }, (_, line) => `line ${line}: nothing to report\n`).join(""),
      "Memo.wav": silence(),
      "Payslip.pdf": readFileSync(new URL("password.pdf", import.meta.url)),
      "Empty.txt": "",
    });
  },

  async "a grid costs under a twentieth of its photos"() {
    const [lengths, originals] = [[], []];
    editor.on("response", (response) => {
      if (response.url().includes("/thumbnail?")) lengths.push(Number(response.headers()["content-length"]));
      if (response.url().includes("/content?")) originals.push(response.url());
    });
    await visit(editor, "files/team/photos/");
    await link(editor, "IMG_0001.jpg").waitFor();
    if (await button(editor, "Show as grid").count()) await button(editor, "Show as grid").click();
    await editor.waitForFunction(() => document.querySelectorAll(".thumbnail img.loaded").length === 9);
    const total = (numbers) => numbers.reduce((sum, number) => sum + number);
    const [cost, whole] = [total(lengths), total(Object.values(album).map(({ length }) => length))];
    console.log(`         ${cost} bytes of thumbnails for ${whole} bytes of photos`);
    assert(20 * cost < whole, `${lengths}`);
    assert.deepEqual(originals, []);
    await checkBoth(editor, "grid");
  },

  async "the viewer moves by keys, preloads, and gives the focus back"() {
    await visit(owner, "files/team/photos/");
    const preloaded = owner.waitForResponse(/thumbnail.*IMG_0002.*size=viewer/);
    await link(owner, "IMG_0001.jpg").click();
    const [width] = await picture(owner, "IMG_0001.jpg");
    assert(width >= 1400 && width <= 1600);
    await preloaded;
    await checkBoth(owner, "viewer");
    await owner.keyboard.press("ArrowLeft");
    await owner.keyboard.press("ArrowRight");
    await sees(viewerOf(owner), "2 of 9");
    await button(viewerOf(owner), "Actual size").press("Enter");
    await owner.waitForFunction(() => document.querySelector(".viewer .media img").naturalWidth === 3000);
    // Neither the focus nor the list's shortcuts reach the page behind it.
    for (const key of ["Delete", "F2", ...Array(10).fill("Shift+Tab")]) {
      await owner.keyboard.press(key);
      assert(await owner.evaluate(() => document.activeElement.matches("body, .viewer, .viewer *")), key);
    }
    assert.equal(await owner.getByRole("dialog").count(), 1);
    await owner.keyboard.press("Escape");
    await gone(viewerOf(owner));
    await owner.waitForFunction(() => document.activeElement.closest("main") && !document.querySelector("[inert]"));
  },

  async "a swipe leads to the next photo, which is upright, also after the token has gone"() {
    await viewer.setViewportSize(PHONE);
    await open(viewer, "photos", "IMG_0007.jpg");
    const input = await viewer.context().newCDPSession(viewer);
    await input.send("Emulation.setTouchEmulationEnabled", { enabled: true });
    for (const name of ["IMG_0008.jpg", "Upright.jpg"]) {
      await viewer.context().clearCookies({ name: /access/ });
      for (const [type, ...xs] of [["touchStart", 320], ["touchMove", 200], ["touchMove", 80], ["touchEnd"]])
        await input.send("Input.dispatchTouchEvent", { type, touchPoints: xs.map((x) => ({ x, y: 400 })) });
      await picture(viewer, name);
    }
    const [width, height] = await picture(viewer, "Upright.jpg");
    assert(height > width);
    await check(viewer, "swiped");
    await input.send("Emulation.setTouchEmulationEnabled", { enabled: false });
    await viewer.setViewportSize(DESKTOP);
  },

  async "a photo that could not be loaded is not called damaged, and is tried again"() {
    const isScaled = (url) => url.searchParams.get("size") === "viewer";
    await admin.route(isScaled, (route) => route.abort());
    const shown = await open(admin, "photos", "IMG_0005.jpg");
    await sees(shown, "This could not be loaded");
    await admin.unroute(isScaled);
    await button(shown, "Try again").click();
    await picture(admin, "IMG_0005.jpg");
  },

  async "a PDF paints only the pages near the screen, and its text can be selected"() {
    const shown = await open(viewer, "office", "Handbook.pdf");
    await shown.getByText("Chapter 1", { exact: true }).dblclick({ position: { x: 20, y: 10 } });
    assert.match(await viewer.evaluate("getSelection().toString()"), /Chapter/);
    await viewer.waitForFunction(() => {
      const canvas = document.querySelector(".pdf-page canvas");
      const [red, , blue] = canvas
        .getContext("2d")
        .getImageData(canvas.width / 2, canvas.height * (64 / 842), 1, 1).data;
      return blue > red + 100;
    });
    assert((await paintedPages(shown)).every((number) => number <= 3));
    await checkBoth(viewer, "pdf");
    await viewer.keyboard.press("End");
    await sees(shown, "Chapter 40");
    await sees(shown, "Page 40 of 40");
    assert((await paintedPages(shown)).every((number) => number >= 38));
  },

  async "a PDF asks for its password again, with the focus in the field"() {
    const shown = await open(viewer, "office", "Payslip.pdf");
    await shown.getByLabel("Password of the PDF").fill("guess");
    await viewer.keyboard.press("Enter");
    await sees(shown, "This password is wrong");
    await shown.locator("input:focus").waitFor();
    await checkBoth(viewer, "pdf-password");
    await viewer.keyboard.insertText("geheim");
    await viewer.keyboard.press("Enter");
    await sees(shown, "Payslip December");
  },

  async "Markdown, CSV in Windows-1252 and UTF-16, text and audio are shown"() {
    const shown = await open(viewer, "office", "Launch plan.md");
    assert.equal(await link(shown, "checklist").getAttribute("href"), "https://example.com/checklist");
    await checkBoth(viewer, "markdown");
    for (const [name, cell] of [
      ["Export.csv", "Łódź"],
      ["Customers.csv", "Müller GmbH"],
    ])
      await (await open(viewer, "office", name)).getByRole("cell", { name: cell, exact: true }).waitFor();
    await checkBoth(viewer, "csv");
    await sees(await open(viewer, "office", "Read me.txt"), "Saved by Notepad.");
    await sees(await open(viewer, "office", "Empty.txt"), "This file is empty");
    await open(viewer, "office", "Memo.wav");
    await viewer.waitForFunction(() => document.querySelector("audio")?.readyState > 0);
    await check(viewer, "audio");
    await sees(await open(viewer, "office", "Budget.xlsx"), "No preview");
    await check(viewer, "no-preview");
  },

  async "other scripts: a CSV gets a choice of encoding, and a Japanese PDF has its text"() {
    await putFiles("/team/abroad/", {
      "Moscow.csv": Buffer.from("612c620acceef1eae2e02c310a", "hex"),
      "Tokyo.csv": Buffer.from("612c620a938c8b9e2c310a", "hex"),
      "Unicode.csv": "a,b\n東京,1\n",
      "Invoice.pdf": pdf([["請求書"]], { isJapanese: true }),
    });
    for (const [name, label, cell] of [
      ["Moscow.csv", "Cyrillic (Windows-1251)", "Москва"],
      ["Tokyo.csv", "Japanese (Shift JIS)", "東京"],
    ]) {
      const shown = await open(viewer, "abroad", name);
      await sees(shown, "If letters look wrong");
      await shown.getByLabel("Encoding").selectOption({ label });
      await shown.getByRole("cell", { name: cell }).waitFor();
    }
    await checkBoth(viewer, "encoding");
    await sees(await open(viewer, "abroad", "Unicode.csv"), "東京");
    assert.equal(await viewer.getByLabel("Encoding").count(), 0);
    await sees(await open(viewer, "abroad", "Invoice.pdf"), "請求書");
    await check(viewer, "japanese");
  },

  async "of a large text only the head is fetched"() {
    const fetched = viewer.waitForResponse(/content.*server\.log/);
    const shown = await open(viewer, "office", "server.log");
    assert.equal((await fetched).headers()["content-length"], String(256 << 10));
    await sees(shown, "This is the first 256 KiB of");
    assert.match(await shown.locator("pre").textContent(), /^line 0: .*nothing to report\n$/s);
    await check(viewer, "log");
  },

  async "a file's page has plain facts, and the buttons that its user may use"() {
    for (const [page, mayEdit] of [
      [admin, true],
      [editor, true],
      [viewer, false],
    ]) {
      await visit(page, "file/team/office/Launch%20plan.md");
      await region(page, "Content").getByRole("heading", { name: "Launch plan" }).waitFor();
      await link(page, "Download").waitFor();
      for (const control of [button(page, "Edit"), link(page, "Versions")])
        assert.equal(await control.count(), +mayEdit);
      assert.doesNotMatch(await region(page, "Details").innerText(), /Redundancy|metadata|Not set/);
    }
    await checkBoth(editor, "file-markdown");
    // Saving would change its encoding.
    await visit(editor, "file/team/office/Customers.csv");
    await sees(editor, "Köln");
    assert.equal(await button(editor, "Edit").count(), 0);

    await visit(owner, "file/team/photos/IMG_0003.jpg");
    await sees(region(owner, "Details"), "JPG image");
    await region(owner, "Copies").waitFor();
    await owner.locator('.media[aria-busy="false"]').waitFor();
    await checkBoth(owner, "file-photo");
    await api(editor, "Rename", { from: "/team/photos/IMG_0003.jpg", to: "/team/photos/Hills.jpg" });
    await owner.getByRole("heading", { name: "Hills.jpg" }).waitFor();
    await button(owner, "Open the viewer").press("Enter");
    await picture(owner, "Hills.jpg");
  },

  async "Edit leads from the viewer into the text"() {
    const shown = await open(viewer, "office", "Launch plan.md");
    await link(shown, "Details").waitFor();
    assert.equal(await link(shown, "Edit").count(), 0);
    await link(await open(editor, "office", "Launch plan.md"), "Edit").click();
    await editor.locator("textarea:focus").waitFor();
    await editor.keyboard.insertText("Agreed.\n\n");
    await checkBoth(editor, "editor");
    await button(editor, "Save").click();
    await sees(region(editor, "Content").locator(".markdown"), "Agreed.");
    await link(await open(editor, "office", "Read me.txt"), "Edit").click();
    await sees(editor, "Only UTF-8 text can be edited here");
  },

  async "hostile images, PDF, Markdown and CSV run no script and fetch nothing"() {
    const calls = [];
    const listener = createServer((request, response) => response.end(void calls.push(request.url)));
    await once(listener.listen(0, "127.0.0.1").unref(), "listening");
    const bait = `http://127.0.0.1:${listener.address().port}/bait`;
    const markup = `<img src="${bait}" onerror="${SCRIPT}"><script>${SCRIPT}</script>`;
    const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="90" height="90" onload="${SCRIPT}"><script>${SCRIPT}</script>
      <image href="${bait}" width="9" height="9"/><image href="/bait" width="9" height="9"/><rect width="50" height="50"/></svg>`;
    const files = {
      "a.svg": [svg, () => picture(admin, "a.svg")],
      "b.png": [svg, "too large or damaged"],
      "c.gif": [markup, "cannot show this image"],
      "d.pdf": [
        pdf([["Harmless", markup]], { script: `app.alert(1); app.launchURL("${bait}"); ${SCRIPT}` }),
        "Harmless",
      ],
      "e.pdf": [markup, "This PDF is damaged"],
      "f.md": [
        `${markup}\n\n![far](${bait}) ![near](/bait) [run](javascript:localStorage.ran=1) [near](/bait) [data](data:text/html,a)`,
        "Image: far",
      ],
      "g.csv": [`a;b\n=WEBSERVICE("${bait}");${markup}\n`, "=WEBSERVICE"],
      "h.html": [markup, "<script>"],
    };
    await putFiles(
      "/team/hostile/",
      Object.fromEntries(Object.entries(files).map(([name, [content]]) => [name, content])),
    );
    const requests = [];
    admin.context().on("request", (request) => requests.push(request.url()));
    for (const [name, [, expected]] of Object.entries(files)) {
      const shown = await open(admin, "hostile", name);
      await (typeof expected === "string" ? sees(shown, expected) : expected());
      const active = `.preview :is(script, iframe, object, embed, a:not(.preview-absent .button, [href^="${bait}"]), img:not(.media > img))`;
      assert.equal(await shown.locator(active).count(), 0, name);
    }
    await check(admin, "hostile");
    assert.equal(await admin.evaluate("localStorage.ran"), undefined);
    assert.deepEqual(
      [calls, requests.filter((url) => !url.startsWith(`${origin}/`) || url.endsWith("/bait"))],
      [[], []],
    );
    assert.equal(admin.context().pages().length, 1);
  },
});
