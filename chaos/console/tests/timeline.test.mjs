// The words for a file's redundancy and proof, and the events of a folder's activity.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MAX_EVENTS, withChanges } from "../../../gateway/console/files/timeline/changes.js";
import { joinProofs, proofVerdict, redundancy } from "../../../gateway/console/files/timeline/redundancy.js";

const shards = (present, ...states) => ({
  present,
  wanted: 2,
  erasure: "2+1",
  locations: states.map((state, shard) => ({ shard, nodeState: `NODE_STATE_${state}` })),
});

test("a coded file with dead nodes says what is left, and not its policy", () => {
  for (const [chunk, tone, title, text] of [
    [shards(2, "UP", "UP", "UP"), "ok", "2 of 2 copies", /survives the loss of 1 disk/],
    [shards(1, "UP", "UP", "DOWN"), "warn", "1 of 2 copies", /less safe/],
    [shards(0, "UP", "DOWN", "DOWN"), "bad", "0 of 2 copies", /cannot be read/],
    [shards(0, "UP", "DRAINING", "DOWN"), "warn", "0 of 2 copies", /can be read/],
  ]) {
    const verdict = redundancy(chunk);
    assert.deepEqual([verdict.tone, verdict.title], [tone, title]);
    assert.match(verdict.text, text);
  }
});

test("a file promises no more than the Cluster page", () => {
  const chunk = { present: 3, wanted: 3, erasure: "", locations: [] };
  assert.equal(redundancy(chunk, 2).text, "It survives the loss of 2 disks.");
  assert.match(redundancy(chunk, 1).text, /cluster as a whole survives the loss of 1 disk\.$/);
  assert.deepEqual(
    [0, 1].map((disks) => redundancy(chunk, disks).tone),
    ["warn", "ok"],
  );
});

const stretch = (ok, fewestCopies, counts) => ({
  ok,
  fewestCopies,
  nodes: [{ node: "n1", proven: 0, wrong: 0, absent: 0, unanswered: 0, moved: 0, ...counts }],
});

test("a proof is as good as its worst stretch", () => {
  const good = stretch(true, 3, { proven: 4 });
  for (const [first, title, pieces] of [
    [good, "Proved", "8 of 8"],
    [stretch(true, null, {}), "Proved", "4 of 4"],
    [stretch(true, 2, { proven: 1 }), "Proved, but with too few copies", "5 of 5"],
    [stretch(false, 2, { unanswered: 1 }), "Partly proved", "4 of 5"],
    [stretch(false, 2, { wrong: 1, absent: 1 }), "Damage found", "4 of 6"],
    [stretch(false, 0, { unanswered: 3 }), "Not proved", "4 of 7"],
  ]) {
    const verdict = proofVerdict(joinProofs(first, good), 3);
    assert.deepEqual([verdict.title, verdict.text.slice(0, pieces.length)], [title, pieces]);
  }
});

const NOON = new Date(2026, 0, 5, 12).getTime();
const change = (position, kind, cause, key, writer = "ann") => ({
  position: String(position),
  kind: `FILE_CHANGE_KIND_${kind}`,
  cause: `FILE_CHANGE_CAUSE_${cause}`,
  key,
  writer,
  unixMs: String(NOON + position * 1000),
});
const saved = (position, key, writer) => change(position, "PUT", "WRITE", key, writer);

test("an upload is one event across pages, until the person changes or pauses", () => {
  const first = withChanges([], [saved(1, "a"), saved(2, "b")]);
  const events = withChanges(first, [
    saved(3, "c"),
    saved(4, "d"),
    saved(5, "e", "bob"),
    saved(6, "e", "bob"),
    saved(99, "f", "bob"),
  ]);
  assert.deepEqual(
    events.map(({ writer, count }) => `${writer} ${count}`),
    ["ann 4", "bob 1", "bob 1", "bob 1"],
  );
  assert.deepEqual([events[0].firstMs, events[0].lastMs, first[0].count], [NOON + 1000, NOON + 4000, 2]);
});

test("a new mode is not shown as new tags", () => {
  assert.equal(withChanges([], [change(1, "ATTRIBUTES", "ATTRIBUTES", "a")])[0].deed, "adjusted");
});

test("a rename is not shown as a deletion", () => {
  const events = withChanges(
    [],
    [
      change(1, "DELETE", "RENAME", "d/a"),
      change(1, "PUT", "RENAME", "d/b"),
      change(2, "DELETE", "RENAME", "d/b"),
      change(2, "PUT", "RENAME", "d/e/b"),
      change(3, "DELETE", "RENAME", "d/e/b"),
      change(4, "PUT", "RENAME", "d/c"),
    ],
  );
  assert.deepEqual(
    events.map(({ deed }) => deed),
    ["renamed", "moved", "left", "arrived"],
  );
  assert.deepEqual(events[0].subjects, [{ key: "d/b", from: "d/a" }]);
});

test("only the newest events are kept", () => {
  const events = withChanges(
    [],
    Array.from({ length: MAX_EVENTS + 5 }, (_, index) => saved(index, "a")),
  );
  assert.deepEqual([events.length, events[0].position], [MAX_EVENTS, "5"]);
});
