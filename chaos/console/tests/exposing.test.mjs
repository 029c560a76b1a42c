// The pages that expose or protect files say all that holds, and drop nothing that was typed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lockOf } from "../../../gateway/console/admin/bucket/retention.js";
import { policyChanges, ruleScope } from "../../../gateway/console/admin/bucket/wording.js";
import { admittedByRules, publicLabel } from "../../../gateway/console/sharing/public.js";

const [NO, YES] = ["ACCESS_VERDICT_NO", "ACCESS_VERDICT_YES"];
const NOTHING = { read: NO, list: NO, write: NO, delete: NO };

test("a mark says what anonymous callers can do, unless they can simply read", () => {
  assert.equal(publicLabel({ ...NOTHING, read: YES }), "Public");
  assert.equal(publicLabel({ ...NOTHING, write: YES }), "Public: write");
  assert.equal(publicLabel({ ...NOTHING, read: "ACCESS_VERDICT_CONDITIONAL" }), "Public: read on a condition");
});

test("a user is listed for a policy of their own, and not for that of everyone", () => {
  const reason = (summary) => ({ source: "ACCESS_SOURCE_BUCKET_POLICY", summary });
  const entry = (kind, name, ...reasons) => ({ ...NOTHING, read: YES, kind: `READER_KIND_${kind}`, name, reasons });
  const entries = [
    entry("PUBLIC", "", reason("1")),
    entry("USER", "bob", reason("1"), reason("2")),
    entry("USER", "carla", reason("1"), { source: "ACCESS_SOURCE_SHARE", summary: "shared" }),
    entry("USER", "ann", reason("2"), { source: "ACCESS_SOURCE_OWNER", summary: "owns" }),
    { ...entry("USER", "denied", reason("2")), read: NO },
  ];
  assert.deepEqual(
    admittedByRules(entries).map(({ name }) => name),
    ["bob"],
  );
});

test("a lock's period is not dropped for lack of a mode", () => {
  const values = { mode: "LOCK_MODE_UNSPECIFIED", length: "30", unit: "days" };
  for (const old of [undefined, { days: 0, years: 0 }, { days: 7 }, { years: 30 }])
    assert.throws(() => lockOf(values, old), /choose Governance or Compliance/);
  assert.deepEqual(lockOf(values, { days: 30 }), {});
  assert.deepEqual(lockOf({ ...values, length: "" }), {});
  assert.deepEqual(lockOf({ ...values, mode: "LOCK_MODE_GOVERNANCE" }), { mode: "LOCK_MODE_GOVERNANCE", days: 30 });
});

test("a rule for a path with a leading slash says that it misses ordinary folders", () => {
  assert.match(ruleScope({ prefix: "/logs/", tags: [] }), /ordinary paths do not begin with a slash/);
  assert.equal(ruleScope({ prefix: "logs/", tags: [] }), "Files in “logs/”");
});

test("a policy may begin with a byte order mark, as for the server", () => {
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::b/*" };
  assert.match(policyChanges("", `\ufeff${JSON.stringify({ Statement })}`)[0], /^Anyone/);
});
