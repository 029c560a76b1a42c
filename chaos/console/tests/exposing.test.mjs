// The pages that expose or protect files say all that holds, and drop nothing that was typed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lockOf } from "../../../gateway/console/admin/bucket/retention.js";
import { policyChanges, ruleScope } from "../../../gateway/console/admin/bucket/wording.js";
import { publicPlaces } from "../../../gateway/console/sharing/public.js";

test("a public bucket is not said to be only readable", () => {
  const bucket = { name: "b", public: true, permissions: [] };
  for (const readable of [[], ["/b/"], ["/b/site/"]]) {
    const roots = publicPlaces(bucket, readable).filter(({ path }) => path === "/b/");
    assert.equal(roots.length, 1);
    assert.match(roots[0].details.join(), /uploading or deleting/);
  }
  const single = publicPlaces({ ...bucket, public: false }, ["/b/a"]);
  assert.deepEqual(single, [{ path: "/b/a", details: ["Anyone can read it, by a policy or ACL"] }]);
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
