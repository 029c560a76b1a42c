// How names and errors are shown. scripts/lint-console.sh runs these.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inConsole } from "../../../gateway/console/cluster/remedies.js";
import { storableLines } from "../../../gateway/console/cluster/storable.js";
import { ApiError, account } from "../../../gateway/console/lib/api.js";
import { errorText, exactDuration, inUnits, shown } from "../../../gateway/console/lib/format.js";

function textFor(role, ...error) {
  account.set({ role });
  return errorText(new ApiError(...error));
}

test("joiners stay in names, and what reorders or hides text does not", () => {
  for (const name of ["نامه\u200cها.txt", "ශ්\u200dරී", "👩\u200d💻.png"]) assert.equal(shown(name), name);
  assert.equal(shown("a\u202eb\u200bc\u200fd\u061ce\nf"), "a\ufffdb\ufffdc\ufffdd\ufffde\ufffdf");
});

const advised = (role, action) =>
  textFor(role, "permission_denied", "it is refused: `dfsctl x`", { summary: "it is refused", steps: [{ action }] });

test("only administrators are told commands", () => {
  assert.equal(advised("ROLE_USER", "share_bucket"), "It is refused: ask its owner for access");
  assert.equal(advised("ROLE_USER", "raise_quota"), "It is refused");
  for (const action of ["raise_feature_level", "of_a_later_release", "constructor"]) {
    assert.equal(advised("ROLE_USER", action), "It is refused: ask an administrator");
    assert.equal(advised("ROLE_ADMIN", action), "It is refused: `dfsctl x`");
  }
});

test("a name that looks like a command is not cut out", () => {
  for (const name of ["my dfsctl notes", "notes: dfsctl tips", "notes (on dfsctl serve)"])
    assert.equal(textFor("ROLE_USER", "not_found", `there is no file ${name}`), `There is no file ${name}`);
});

test("a key that needs a recent login names the console's button", () => {
  for (const role of ["ROLE_USER", "ROLE_ADMIN"])
    assert.match(advised(role, "reauthenticate"), /: choose "Log in again" under Account first\. If the/);
});

test("no button is named for a step that has a condition or follows one without a button", () => {
  const remove = { action: "remove_node", targets: ["n1"], condition: "" };
  assert.match(inConsole([remove]), /Remove in the menu of n1/);
  assert.equal(inConsole([{ ...remove, condition: "disk_lost" }]), "");
  assert.equal(inConsole([{ ...remove, action: "manual" }, remove]), "");
});

test("a name at the start of an error keeps its case", () => {
  for (const message of ["m1 answers", "b-meta answers", "n.east answers", "east, west: late", "vault is damaged"])
    assert.equal(textFor("ROLE_ADMIN", "failed_precondition", message), message);
  for (const text of ["This is no zip", "Nothing has moved", "Too many scans", "Refused: wait", "Canceled"])
    assert.equal(textFor("ROLE_ADMIN", "failed_precondition", text.toLowerCase()), text);
});

test("a server that is away is no os error", () => {
  const error = ["unavailable", "node n1: tcp connect error: Connection refused (os error 111)"];
  assert.doesNotMatch(textFor("ROLE_USER", ...error), /n1|tcp|os error/);
  assert.match(textFor("ROLE_ADMIN", ...error), /^The storage .*n1.*refused\)$/);
});

test("a change that may have been made says so", () => {
  assert.match(textFor("ROLE_USER", "unknown_outcome", "no answer in time"), /may or may not/);
});

test("a retention is not rounded", () => {
  assert.deepEqual([0, "86400000", 129_600_000].map(exactDuration), ["0 seconds", "1 day", "1 day 12 hours"]);
});

test("the space that is left is told in files, and only if the leader has sent it", () => {
  assert.deepEqual(storableLines({}), []);
  assert.deepEqual(storableLines({ storable: { bytes: "0", policy: { target: 1 } } }), [
    "No more files fit with 1 copy",
  ]);
  const storable = { bytes: "1073741824", policy: { target: 3 } };
  const storableWithCode = { bytes: "2147483648", policy: { target: 3, dataShards: 4, parityShards: 2 } };
  assert.deepEqual(storableLines({ storable, storableWithCode }), [
    "About 1 GiB of files fit with 3 copies",
    "About 2 GiB of files fit with erasure code 4+2, which could be the default",
  ]);
});

test("an amount reopens as it was typed, and saves as it was stored", () => {
  for (const unit of [2 ** 30, 86_400_000]) {
    for (const typed of [0, 0.01, 0.3, 1.005, 7, 123_456.789])
      assert.equal(inUnits(Math.round(typed * unit), unit), typed);
    for (const stored of [1, 1000, 3_600_000, 1e12 + 1]) assert.equal(Math.round(inUnits(stored, unit) * unit), stored);
  }
});
