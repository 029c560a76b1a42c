// files.mjs PARTS: Ann at a desk and Bob on a phone work with the same files.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import {
  administrator,
  api,
  button,
  check,
  dfsctl,
  gone,
  journey,
  link,
  localFile,
  logIn,
  menuItem,
  newUser,
  PHONE,
  sees,
  submit,
  tab,
  upload,
  visit,
} from "./harness.mjs";

const PARTS = Number(process.argv[2]);
const admin = await administrator();
const ann = await newUser(admin, "ann");
const bob = await newUser(admin, "bob", { viewport: PHONE, colorScheme: "dark" });
await admin.close();

const cat = (key) => dfsctl("cat", `dfs://team/${key}`);
const editor = (page) => page.getByRole("textbox", { name: "Text" });
const curl = (...args) =>
  execFileSync("curl", ["-sSf", "--cacert", `${dirname(process.env.DFSCTL_CONFIG)}/ca.pem`, ...args]).toString();
const partOf = (request) => Number(new URL(request.url()).searchParams.get("part"));

async function choose(page, menu, item) {
  await button(page, menu).click();
  await menuItem(page, item).click();
}

async function uploadFolder(page, folder) {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), choose(page, "More", "Upload folder")]);
  await chooser.setFiles(folder);
}

/** Ann's browser holds back the parts behind this one, until `release()`. */
const holdPartsAfter = (last) =>
  ann.evaluate((last) => {
    const [send, released] = [fetch, Promise.withResolvers()];
    window.release = released.resolve;
    window.fetch = async (url, init) => {
      if (Number(url.match(/&part=(\d+)/)?.[1]) > last) await released.promise;
      return send(url, init);
    };
  }, last);
const partsSent = (parts) =>
  ann.waitForFunction((bytes) => document.querySelector(".tray progress")?.value >= bytes, parts * (8 << 20));

async function recordVideo() {
  const canvas = document.createElement("canvas");
  const drawing = setInterval(() => canvas.getContext("2d").fillRect(0, 0, 9, 9), 30);
  const recorder = new MediaRecorder(canvas.captureStream(), { mimeType: "video/webm" });
  const pieces = [];
  recorder.ondataavailable = ({ data }) => pieces.push(data) && new Blob(pieces).size > 1000 && recorder.stop();
  await new Promise((onstop) => Object.assign(recorder, { onstop }).start(50));
  clearInterval(drawing);
  return [...(await new Blob(pieces).bytes())];
}

async function save(page, text) {
  if (text) await editor(page).fill(text);
  await button(page, "Save").click();
  await gone(editor(page));
}

await journey({
  async "a bucket is created by keyboard"() {
    await check(ann);
    await button(ann, "New bucket").press("Enter");
    await ann.getByRole("dialog").waitFor();
    await ann.keyboard.insertText(" team ");
    await ann.keyboard.press("Enter");
    await sees(ann, "This folder is empty");
  },

  async "the upload of a folder survives a reload and a killed gateway"() {
    localFile("trip/plan.txt", "\ufeffone\r\ntwo\r\nthree\r\n");
    localFile("trip/deep/a b+ü#?%.txt", "odd");
    localFile("trip/deep/empty", "");
    localFile("trip/view.png", await ann.screenshot());
    for (let part = 0; part < PARTS; part++) appendFileSync("trip/film.bin", randomBytes(8 << 20));
    const third = Math.floor(PARTS / 3);
    await holdPartsAfter(third);
    await uploadFolder(ann, "trip");
    await partsSent(third);
    await ann.reload();
    await sees(ann, "go on where it stopped");

    // The first part has changed since, so it must be sent again.
    writeFileSync("trip/film.bin", "changed", { flag: "r+" });
    const sent = [];
    ann.on("response", (response) => response.ok() && partOf(response) && sent.push(partOf(response)));
    await holdPartsAfter(2 * third);
    await uploadFolder(ann, "trip");
    await partsSent(2 * third);
    await dfsctl("dev", "kill", "g1");
    await Promise.all([ann.waitForEvent("requestfailed", partOf), ann.evaluate("release()")]);
    await dfsctl("dev", "start", "g1");
    await sees(ann, "5 files uploaded");
    assert.deepEqual(
      sent.filter((part) => part <= third),
      [1],
    );
    assert.equal(sent.length, PARTS - third + 1);
    await dfsctl("get", "-r", "dfs://team/trip/", "back");
    execFileSync("diff", ["-r", "trip", "back"]);
    await check(ann);
    await button(ann, "Close uploads").click();
  },

  async "a second browser sees what is shared, and what is dropped"() {
    await button(ann, "Share").click();
    await tab(ann, "People").click();
    await submit(ann, "Add", { "User or group": "bob", Access: { label: "Can edit" } });
    await button(ann, "Remove bob").waitFor();
    await check(ann);
    await ann.keyboard.press("Escape");
    const [socket] = await Promise.all([bob.waitForEvent("websocket"), link(bob, "team").click()]);
    await link(bob, "trip").waitFor();
    localFile("dropped/inner/note.txt", "first");
    const input = await ann.context().newCDPSession(ann);
    const data = { items: [], files: [resolve("dropped")], dragOperationsMask: 1 };
    for (const type of ["dragEnter", "dragOver", "drop"])
      await input.send("Input.dispatchDragEvent", { type, x: 600, y: 400, data });
    await link(bob, "dropped").waitFor();
    assert(!socket.isClosed(), "it came by polling");
    await check(bob);
  },

  async "an upload asks before it replaces a file"() {
    await visit(ann, "files/team/dropped/inner/");
    await link(ann, "note.txt").waitFor();
    await upload(ann, "Upload files", localFile("note.txt", "second"));
    await sees(ann, "1 file already there");
    assert.equal(await cat("dropped/inner/note.txt"), "first");
    await button(ann, "Replace").click();
    await sees(ann, "1 file uploaded");
    assert.equal(await cat("dropped/inner/note.txt"), "second");
    await button(ann, "Close uploads").click();
  },

  async "both edit one file, and neither edit is lost"() {
    // Without the feed, Bob learns of Ann's edit only because his save is refused.
    await bob.evaluate("window.WebSocket = class { close() {} }; 0");
    for (const page of [ann, bob]) {
      await visit(page, "file/team/trip/plan.txt");
      await button(page, "Edit").click();
    }
    await save(ann, "ONE\ntwo\nthree\n");
    await editor(bob).fill("one\ntwo\nTHREE\n");
    await button(bob, "Save").click();
    await sees(bob, "+ ONE");
    await check(bob);
    await button(bob, "Merge into mine").click();
    await save(bob);
    assert.equal(await cat("trip/plan.txt"), "\ufeffONE\r\ntwo\r\nTHREE\r\n");
    await sees(ann, /THREE/);

    for (const [base, yours, theirs, merged] of [
      ["a\nb", "a\nx", "a\ny", "a\n<<<<<<< yours\nx\n=======\ny\n>>>>>>> theirs\n"],
      ["a\nb\n", "b\n", "A\nb\n", "<<<<<<< yours\n=======\nA\n>>>>>>> theirs\nb\n"],
      ["a\n", "x\na\n", "a\ny", "x\na\ny"],
      ["", "same", "same", "same"],
    ]) {
      const merge = async (texts) => (await import("/assets/files/diff.js")).merge(...texts);
      assert.equal(await ann.evaluate(merge, [base, yours, theirs]), merged);
    }
  },

  async "an older version is compared and restored"() {
    await link(ann, "Versions").click();
    await button(ann, "Compare").last().click();
    await sees(ann, "- three");
    await ann.keyboard.press("Escape");
    await button(ann, "Restore").last().click();
    await sees(ann, "Version restored");
    assert.equal(await cat("trip/plan.txt"), readFileSync("trip/plan.txt", "utf8"));
    await check(ann);
  },

  async "images, video and audio are shown"() {
    await visit(ann, "file/team/trip/view.png");
    await ann.waitForFunction(() => document.querySelector(".media img")?.naturalWidth > 0);
    localFile("clip.webm", Buffer.from(await ann.evaluate(recordVideo)));
    const tone =
      "with wave.open('tone.wav', 'w') as w: w.setparams((1, 1, 8000, 0, 'NONE', '')); w.writeframes(bytes(8000))";
    execFileSync("python3", ["-c", `import wave\n${tone}`]);
    for (const [element, name] of [
      ["video", "clip.webm"],
      ["audio", "tone.wav"],
    ]) {
      await dfsctl("put", name, `dfs://team/${name}`);
      await visit(ann, `file/team/${name}`);
      await ann.waitForFunction((element) => document.querySelector(element)?.readyState > 0, element);
    }
  },

  async "a folder is renamed, deleted, restored and moved"() {
    await visit(ann, "files/team/trip/");
    await choose(ann, "Actions for deep", "Rename");
    const inOneStep = ann.waitForResponse("**/api/RenamePrefix");
    await submit(ann, "Rename", { "New name": "notes" });
    assert.equal((await (await inOneStep).json()).files, 2);
    await choose(ann, "Actions for notes", "Delete");
    await submit(ann, "Delete");
    await sees(ann, "2 files deleted");
    await assert.rejects(cat("trip/notes/empty"));
    await choose(ann, "More", "Trash");
    await button(ann, "Restore notes").click();
    await sees(ann, "The trash is empty");
    await visit(ann, "files/team/trip/");
    await ann.getByLabel("Select notes").check();
    await button(ann, "Move").click();
    await button(ann.getByRole("dialog"), "team").click();
    await submit(ann, "Move here");
    await sees(ann, "2 files moved");
    assert.equal(await cat("notes/a b+ü#?%.txt"), "odd");
  },

  async "a folder leaves as a zip, by a link and on IPFS"() {
    await visit(ann, "files/team/dropped/");
    await link(ann, "inner").waitFor();
    const [zip] = await Promise.all([ann.waitForEvent("download"), choose(ann, "More", "Download as zip")]);
    execFileSync("python3", ["-m", "zipfile", "-e", await zip.path(), "unzipped"]);
    assert.equal(readFileSync("unzipped/dropped/inner/note.txt", "utf8"), "second");
    await button(ann, "Share").click();
    await tab(ann, "Link").click();
    await submit(ann, "Create link", { Password: "open sesame" });
    const shared = `${await ann.getByLabel("Share link").inputValue()}/inner/note.txt`;
    assert.equal(curl("-u", ":open sesame", shared), "second");
    await tab(ann, "Publish").click();
    await submit(ann, "Publish");
    assert.equal(curl(`${await ann.getByLabel("Gateway address").inputValue()}/inner/note.txt`), "second");
    await submit(ann, "Unpublish");
    await button(ann, "Publish").waitFor();
    await visit(ann, "links");
    await ann.getByRole("button", { name: /^End link/ }).click();
    await button(ann, "End link").click();
    await sees(ann, "Link ended");
    assert.throws(() => curl("-u", ":open sesame", shared));
  },

  async "a folder and a text file are created"() {
    await visit(ann, "files/team/");
    await button(ann, "New folder").click();
    await submit(ann, "Create", { Name: "ideas" });
    await sees(ann, "This folder is empty");
    await choose(ann, "More", "New text file");
    await submit(ann, "Create", { Name: "list" });
    await button(ann, "Edit").click();
    await dfsctl("tag", "dfs://team/ideas/list", "state=open");
    await save(ann, "milk");
    assert.equal(await cat("ideas/list"), "milk");
    assert.deepEqual((await api(ann, "Stat", { file: { path: "/team/ideas/list" } })).tags, { state: "open" });
  },

  async "a viewer reads, also after his access token has gone"() {
    await api(ann, "ShareBucket", { bucket: "team", with: "bob", actions: 3 });
    await bob.context().clearCookies({ name: /access/ });
    await visit(bob, "file/team/dropped/inner/note.txt");
    await sees(bob, "second");
  },

  async "a draft outlasts the end of the session"() {
    await visit(ann, "file/team/dropped/inner/note.txt");
    await button(ann, "Edit").click();
    await editor(ann).fill("third");
    await ann.context().clearCookies();
    await assert.rejects(api(ann, "WhoAmI", {}));
    await sees(ann, "Your session has ended");
    await logIn(ann, "ann");
    await save(ann);
    assert.equal(await cat("dropped/inner/note.txt"), "third");
  },
});
