// The order and kinds of names, the decoding of text, and CSV.
import assert from "node:assert/strict";
import { test } from "node:test";
import { csvText, parseCsv } from "../../../gateway/console/lib/csv.js";
import { fileKind } from "../../../gateway/console/lib/kinds.js";
import { compareNames } from "../../../gateway/console/lib/order.js";
import { decodeText } from "../../../gateway/console/lib/text.js";

test("names sort by the value of their numbers, whatever their case", () => {
  const names = ["apple", "IMG_02", "IMG_2", "img_10", "Zebra"];
  assert.deepEqual(names.toReversed().sort(compareNames), names);
});

test("the extension says more than the content type", () => {
  assert.equal(fileKind("/b/Report.PDF", "text/plain"), "pdf");
  assert.equal(fileKind("/b/a.pdf/scan", "image/png"), "image");
  assert.equal(fileKind("/b/a.zip/"), "folder");
  assert.equal(fileKind("/b/a.constructor"), "file");
});

test("text is decoded as editors on Windows and Unix write it", () => {
  const text = "Müller;Köln\r\n";
  for (const [bytes, encoding] of [
    [Buffer.from(text), "utf-8"],
    [Buffer.from(`\ufeff${text}`), "utf-8"],
    [Buffer.from(`\ufeff${text}`, "utf16le"), "utf-16le"],
    [Buffer.from(`\ufeff${text}`, "utf16le").swap16(), "utf-16be"],
    [Buffer.from(text, "latin1"), "windows-1252"],
  ]) {
    assert.deepEqual(decodeText(bytes), { text, encoding });
  }
  assert.equal(decodeText(Uint8Array.of(0x35, 0x80)).text, "5€");
  assert.equal(decodeText(new Uint8Array()).text, "");
});

test("the reader can choose an encoding that nothing in the file names", () => {
  assert.equal(decodeText(Buffer.from("Köln", "utf16le"), false, "utf-16le").text, "Köln");
  assert.equal(decodeText(Buffer.from("\x1b$BF|K\\\x1b(B"), false, "iso-2022-jp").text, "日本");
  assert.equal(decodeText(Buffer.from("Köln", "latin1"), false, "utf-8").text, "K\ufffdln");
});

test("a head that ends inside of a character is still UTF-8", () => {
  assert.deepEqual(decodeText(Buffer.from("äö").subarray(0, 3), true), { text: "ä", encoding: "utf-8" });
});

test("binary files are no text", () => {
  for (const hex of ["89504e470d0a1a0a0000000d", "504b0304", "00000000"])
    assert.equal(decodeText(Buffer.from(hex, "hex")), null);
});

test("no exported cell is a formula", () => {
  const formulas = ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\t1", "=1\n2", "＝1"];
  const others = ['a";=1', "a,=1", "a\r\n=1"];
  const [row] = parseCsv(csvText([[...formulas, ...others, -1]]), ",");
  assert.deepEqual(row, [...formulas.map((cell) => `'${cell}`), ...others, "-1"]);
});

test("the delimiter is guessed", () => {
  assert.deepEqual(parseCsv("a;b\r\n1,5;2\r\n").flat(), ["a", "b", "1,5", "2"]);
});
