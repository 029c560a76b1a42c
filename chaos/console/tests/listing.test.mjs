// The order of a list, its selection, and the names of new buckets.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bucketName } from "../../../gateway/console/files/list/bucket-name.js";
import { extended, only, toggled, typeAhead } from "../../../gateway/console/files/list/selection.js";
import { nextOrder, sorted } from "../../../gateway/console/files/list/sorting.js";

const entry = (name, size) => ({ path: `/b/${name}`, name, isFolder: !size, info: size && { size } });
const names = (entries) => entries.map(({ name }) => name).join(" ");

test("folders come first in every order, and sizes compare as numbers", () => {
  const entries = [entry("a10", "9"), entry("z"), entry("A2", "100"), entry("m"), entry("b", "9")];
  const byName = { column: "name", descending: false };
  assert.equal(names(sorted(entries, byName)), "m z A2 a10 b");
  assert.equal(names(sorted(entries, nextOrder(byName, "name"))), "z m b a10 A2");
  assert.equal(names(sorted(entries, nextOrder(byName, "size"))), "m z A2 a10 b");
  assert.equal(names(sorted(entries, { column: "size", descending: false })), "m z a10 b A2");
});

test("a range grows and shrinks from its anchor, and leaves the rest alone", () => {
  const rows = [..."abcdef"].map((name) => ({ path: name, name }));
  const paths = (selection) => [...selection.paths].sort().join("");
  const wide = extended(toggled(only("a"), "d"), rows, 5);
  assert.equal(paths(wide), "adef");
  assert.equal(paths(extended(wide, rows, 2)), "acd");
  assert.equal(paths(toggled(wide, "e")), "adf");
  assert.equal(extended(only("gone"), rows, 1).anchor, "b");
});

test("typing finds the next name that begins so", () => {
  const rows = ["Budget", "bus", "Car", "bz"].map((name) => ({ path: name, name }));
  for (const [from, typed, found] of [
    [-1, "b", 0],
    [0, "b", 1],
    [0, "bu", 0],
    [1, "bb", 3],
    [3, "c", 2],
    [0, "x", -1],
  ])
    assert.equal(typeAhead(rows, from, typed), found, typed);
  assert.equal(typeAhead([{ path: "e", name: "E\u0301cole" }], -1, "\u00e9"), 0);
});

test("what people type becomes a valid name of a bucket", () => {
  for (const [typed, name] of [
    [" My Documents ", "my-documents"],
    ["Zoë's Straße - 2026!", "zoes-strasse-2026"],
    ["logs.example--1", "logs.example--1"],
    ["..a..b_c.", "a.b-c"],
    ["HR", "hr-files"],
    ["写真", ""],
    [`${"a".repeat(62)} b`, "a".repeat(62)],
  ])
    assert.equal(bucketName(typed), name);
});
