// How names and errors are shown. scripts/lint-console.sh runs these.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ApiError, account } from "../../../gateway/console/lib/api.js";
import { errorText, shown } from "../../../gateway/console/lib/format.js";

function textFor(role, ...error) {
  account.set({ role });
  return errorText(new ApiError(...error));
}

test("joiners stay in names, and what reorders or hides text does not", () => {
  for (const name of ["نامه\u200cها.txt", "ශ්\u200dරී", "👩\u200d💻.png"]) assert.equal(shown(name), name);
  assert.equal(shown("a\u202eb\u200bc\u200fd\u061ce\nf"), "a\ufffdb\ufffdc\ufffdd\ufffde\ufffdf");
});

test("only administrators are told commands", () => {
  for (const [message, text] of [
    [
      'bob may not write files in bucket "team": its owner can allow it with `dfsctl bucket share team bob --write`',
      'bob may not write files in bucket "team": ask its owner for access',
    ],
    ["too many uploads: end some (`dfsctl upload ls` lists them)", "Too many uploads: end some"],
    ["it is too old: upgrade them all, then `dfsctl cluster raise`", "It is too old: ask an administrator"],
    ["`dfsctl explain` says why", "This did not work: ask an administrator"],
    ['there is no file "my dfsctl notes"', 'There is no file "my dfsctl notes"'],
  ]) {
    assert.equal(textFor("ROLE_USER", "failed_precondition", message), text);
  }
  assert.match(textFor("ROLE_ADMIN", "node_conflict", "empty it first: dfsctl node drain n1"), /dfsctl node drain n1/);
});

test("a key that needs a recent login names the console's button", () => {
  const message =
    "a new key needs a login at your provider within the last five minutes: run `dfsctl login --sso --reauthenticate` " +
    "first. If the provider then asks for no password, use a private browser window";
  for (const role of ["ROLE_USER", "ROLE_ADMIN"])
    assert.match(textFor(role, "permission_denied", message), /: choose "Log in again" under Account first\. If the/);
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
