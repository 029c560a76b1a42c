// The pure parts of operations: what Undo does, the names of "Keep both", and the rate of uploads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { folded, freePath, numbered } from "../../../gateway/console/files/operations/names.js";
import { transfer, undoPlan } from "../../../gateway/console/files/operations/plan.js";
import { Rate } from "../../../gateway/console/files/operations/rate.js";

const file = { from: "/b/a", version: "1", size: "5" };
const done = (chain) => chain.map((step) => ({ ...step, made: "9" }));
const text = ({ action, from, version, to, over, needs }) =>
  [action, `${from}@${version}`, to, over && `over ${over}`, needs && `if ${needs.path}`].filter(Boolean).join(" ");
const undone = (chain) => undoPlan({ items: [] }, [done(chain)], []).items.flatMap(({ steps }) => steps.map(text));

test("Undo names the version that the operation has made, and takes only free names", () => {
  assert.deepEqual(undone(transfer("move", { ...file, to: "/b/z" })), ["rename /b/z@9 /b/a"]);
  assert.deepEqual(undone([{ ...file, action: "delete" }]), ["copy /b/a@1 /b/a"]);
  assert.deepEqual(undone(transfer("move", { ...file, to: "/c/z" })), [
    "copy /c/z@9 /b/a if /c/z",
    "delete /c/z@9 if /b/a",
  ]);
});

test("Undo removes a copy only while its original exists", () => {
  assert.deepEqual(undone(transfer("copy", { ...file, to: "/b/z" })), ["delete /b/z@9 if /b/a"]);
  assert.deepEqual(undone(transfer("move", { ...file, to: "/c/z" }).slice(0, 1)), ["delete /c/z@9 if /b/a"]);
});

test("what was replaced comes back only after the moved file is safe", () => {
  assert.deepEqual(undone(transfer("move", { ...file, to: "/b/z", over: "4" })), [
    "copy /b/z@9 /b/a",
    "copy /b/z@4 /b/z over 9 if /b/a",
  ]);
});

test("what was for good is named", () => {
  const history = [done(transfer("move", { ...file, to: "/b/z", over: "4", isFinal: true }))];
  const { items, problems } = undoPlan({ items: [] }, history, []);
  assert.deepEqual([items, problems.map(({ path }) => path)], [[], ["/b/z"]]);
});

test("Undo ends the links only of folders that the operation has made", () => {
  const items = [
    { tree: "copy", from: "/b/made/", to: "/b/z/made/" },
    { tree: "copy", from: "/b/merged/", to: "/b/z/merged/", onTaken: "skip" },
    { tree: "copy", from: "/b/unreached/", to: "/b/z/unreached/" },
  ];
  const history = ["/b/z/made/deep/a", "/b/z/merged/a"].map((to) => done(transfer("copy", { ...file, to })));
  const vacated = undoPlan({ items }, history, []).items.flatMap((item) => item.vacated ?? []);
  assert.deepEqual(vacated, ["/b/z/made/"]);
});

test("a number stands before the extension", async () => {
  for (const [path, second] of [
    ["/b/report.pdf", "/b/report (2).pdf"],
    ["/b/logs.tar.gz", "/b/logs (2).tar.gz"],
    ["/b/v1.2/", "/b/v1.2 (2)/"],
    ["/b/v1.2/notes", "/b/v1.2/notes (2)"],
    ["/b/.profile", "/b/.profile (2)"],
  ])
    assert.equal(numbered(path, 2), second);
  assert.equal(await freePath("/b/a.txt", (path) => path === "/b/a (2).txt"), "/b/a (3).txt");
  assert.equal(folded("/b/Cafe\u0301/"), folded("/b/caf\u00e9"));
});

test("the rate follows the last seconds, and ends in a stall", () => {
  const rate = new Rate(0);
  assert.equal(rate.bytesPerSecond(10), 0);
  for (let second = 1; second <= 120; second++) rate.add(second <= 60 ? 1000 : 10, second * 1000);
  assert.equal(rate.bytesPerSecond(120_000), 10);
  assert.equal(rate.bytesPerSecond(126_000), 0);
  const slow = new Rate(0);
  for (let minute = 1; minute <= 5; minute++) slow.add(6000, minute * 60_000);
  assert(slow.bytesPerSecond(359_000) > 50);
});
