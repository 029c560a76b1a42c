// Reading and exporting the audit log, and the warnings about rules and policies.
import assert from "node:assert/strict";
import { test } from "node:test";
import { detailPairs } from "../../../gateway/console/admin/audit/details.js";
import { exportFile } from "../../../gateway/console/admin/audit/export.js";
import { readAudit } from "../../../gateway/console/admin/audit/read.js";
import { flatRecord, operationName, whatHappened } from "../../../gateway/console/admin/audit/record.js";
import { policyChanges, ruleEffects, ruleScope } from "../../../gateway/console/admin/bucket/wording.js";
import { parseCsv } from "../../../gateway/console/lib/csv.js";

const { signal } = new AbortController();
const MINUTE = 60_000;

/** `count` records, one in each `step` minutes, whose numbers begin at `first`. */
const log = (count, { first = 1, step = 1, offset = 0 } = {}) =>
  Array.from({ length: count }, (_, at) => ({
    number: String(first + at),
    user: at % 100 ? "ann" : "bob",
    record: { unixMs: String((1 + at * step) * MINUTE + offset) },
  }));

/** Pages as the server does, with at most 70 entries. A member without a log is down. */
function serve(context, logs) {
  return context.mock.method(globalThis, "fetch", async (_, { body }) => {
    const { member, filter = {}, next = "0", last } = JSON.parse(body);
    if (!logs[member]) return Response.json({ code: "failed_precondition", detail: "down" }, { status: 409 });
    const end = Number(logs[member].at(-1).number) + 1;
    const passes = ({ number, user, record }) =>
      Number(number) >= (last ? end - last : Number(next)) &&
      Number(record.unixMs) >= Number(filter.fromUnixMs ?? 0) &&
      Number(record.unixMs) <= Number(filter.toUnixMs ?? Number.POSITIVE_INFINITY) &&
      user === (filter.user ?? user);
    const entries = logs[member].filter(passes).slice(0, 70);
    const after = entries.length === 70 ? Number(entries[69].number) + 1 : end;
    return Response.json({ entries, next: String(after), end: String(end), place: "0" });
  }).mock;
}

const times = (entries) => entries.map(({ record }) => Number(record.unixMs));

test("pages of several logs have each record once, newest first, also when a page stops early", async (context) => {
  const logs = { "": log(900, { step: 3 }), m1: log(2500, { first: 7_000_000, offset: 1 }) };
  serve(context, logs);
  for (const filter of [{}, { user: "bob" }]) {
    const found = [];
    for (let cursor = {}; cursor; ) {
      const page = await readAudit({ members: ["", "m1"], filter }, { limit: 100, maxWindows: 3, cursor }, signal);
      found.push(...page.entries);
      cursor = page.older;
    }
    const wanted = Object.values(logs).flatMap((all) => all.filter(({ user }) => user === (filter.user ?? user)));
    assert.deepEqual(
      times(found),
      times(wanted).sort((one, other) => other - one),
    );
  }
});

test("a search by date does not walk through the later records", async (context) => {
  const calls = serve(context, { "": log(50_000) });
  const filter = { fromUnixMs: String(10 * MINUTE), toUnixMs: String(12 * MINUTE) };
  const { entries, older } = await readAudit({ members: [""], filter }, { limit: 3 }, signal);
  assert.deepEqual([times(entries), older], [[12 * MINUTE, 11 * MINUTE, 10 * MINUTE], null]);
  assert(calls.callCount() <= 4);
});

test("an export says that it was cut, and which server did not answer", async (context) => {
  serve(context, { "": log(5) });
  const whole = exportFile(await readAudit({ members: [""], filter: {} }, { limit: 5 }, signal), "jsonl");
  assert.match(whole.name, /^audit-[\d-]+\.jsonl$/);
  assert.deepEqual(whole.text.match(/(?<="number":)\d/g), ["1", "2", "3", "4", "5"]);
  const cut = exportFile(await readAudit({ members: ["", "m2"], filter: {} }, { limit: 4 }, signal), "csv");
  assert.match(cut.name, /-incomplete\.csv$/);
  const [down, limit] = parseCsv(cut.text).slice(5);
  assert.match(down[0], /^Incomplete: m2 did not answer/);
  assert.match(limit[0], /^Incomplete: only the newest 4 records/);
});

test("exported cells stay text", () => {
  const asked = { operation: "Delete", path: '/b/a",\n=1', details: "=1+1", requestId: "@SUM(A1)" };
  const entries = [{ member: "", number: "1", user: "+ann", record: { unixMs: "1", asked } }];
  const [names, cells] = parseCsv(exportFile({ entries, older: null, missing: [] }, "csv").text);
  const shown = ["user", "path", "details", "request_id"].map((name) => cells[names.indexOf(name)]);
  assert.deepEqual(shown, ["'+ann", asked.path, "'=1+1", "'@SUM(A1)"]);
});

test("a record has the words of dfsctl, also for what this page does not know", () => {
  const flat = (error, octets) =>
    flatRecord({ record: { error, asked: { address: Buffer.from(octets).toString("base64") } } });
  assert.deepEqual(
    [5, 32, 40, 999].map((error) => flat(error, []).result),
    ["permission_denied", "inconsistent", "quota_exceeded", "error_999"],
  );
  assert.equal(flat(0, [10, 0, 0, 7]).address, "10.0.0.7");
  assert.equal(flat(0, [0x20, 1, 0x0d, 0xb8, ...Array(11).fill(0), 1]).address, "2001:db8::1");
  assert.equal(operationName("ListNodes"), "List nodes");
});

test("the end of a pause or a maintenance is named, although its record leaves out false and 0", () => {
  const what = (operation, details) => whatHappened({ event: "", operation, details });
  assert.equal(what("SetWorker", 'name="repair" paused=true'), "Pause a worker");
  assert.equal(what("SetWorker", 'name="repair"'), "Resume a worker");
  assert.equal(what("SetMaintenance", 'name="c" lifetime_ms=7200000'), "Begin a maintenance");
  assert.equal(what("SetMaintenance", 'name="c lifetime_ms=1"'), "End a maintenance");
  for (const details of ["", 'name="cut off']) assert.equal(what("SetWorker", details), "Pause or resume a worker");
});

test("details get units, and a user's text never becomes a detail of its own", () => {
  assert.deepEqual(detailPairs('user="ann" lifetime_ms=604800000 bytes=1536 disabled=true keep_ms=0'), [
    ["User", "ann"],
    ["Lifetime", "7 days"],
    ["Size", "1.5 KiB"],
    ["Disabled", "yes"],
    ["Keep ms", "0"],
  ]);
  assert.deepEqual(detailPairs('label="a\\" role=admin" role=user'), [
    ["Label", 'a\\" role=admin'],
    ["Role", "user"],
  ]);
  assert.deepEqual(detailPairs("until_unix_ms=18446744073709551615"), [["Until unix ms", "18446744073709551615"]]);
  for (const text of ["20 logins failed for user=ann", 'name="cut']) assert.deepEqual(detailPairs(text), [["", text]]);
  assert.deepEqual(detailPairs(""), []);
});

test("a rule's sentence has its filters too", () => {
  const rule = {
    prefix: "log",
    largerThan: "1024",
    tags: [{ name: "kind", value: "draft" }],
    pastDays: 1,
    pastKept: 3,
  };
  assert.equal(ruleScope(rule), "Files whose path begins with “log”, larger than 1 KiB, tagged kind=draft");
  assert.equal(ruleEffects(rule), "older versions deleted for good after 1 day, except the newest 3");
});

test("a policy warns of what it opens, and of bans that end", () => {
  const statement = (Effect, Principal) => ({
    Effect,
    Principal,
    Action: "s3:GetObject",
    Resource: "arn:aws:s3:::b/*",
  });
  const policy = (...Statement) => JSON.stringify({ Statement });
  for (const all of ["*", { AWS: "*" }, { AWS: ["arn:aws:iam:::user/bob", "*"] }])
    assert.deepEqual(policyChanges("", JSON.stringify({ Statement: statement("Allow", all) })), [
      "Anyone, without logging in, may use s3:GetObject on b/*.",
    ]);
  const ban = statement("Deny", { AWS: "arn:aws:iam:::user/bob" });
  assert.deepEqual(policyChanges(policy(ban), ` ${policy(ban)}`), []);
  assert.match(policyChanges(policy(ban), "")[0], /^This ban ends.*bob may not use/);
  assert.throws(() => policyChanges("", "{"), /not JSON/);
});
