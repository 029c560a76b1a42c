// What the page asks `NewReaders`, and what it makes of the responses.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

Object.assign(globalThis, { location: { hash: "" }, addEventListener() {} });
const load = (name) => import(`../../../gateway/console/files/operations/${name}.js`);
const [{ audienceOf }, { transfer, undoPlan }] = await Promise.all(["audience", "plan"].map(load));

const NOBODY = { readers: [], more: 0, nextCursor: "" };
let calls, server;

beforeEach(() => {
  [calls, server] = [[], { NewReaders: () => NOBODY }];
  globalThis.fetch = async (url, { body }) => {
    const [method, request] = [url.split("/").at(-1), JSON.parse(body)];
    calls.push({ method, request, bytes: Buffer.byteLength(body) });
    const response = server[method](request);
    return Response.json(response, { status: response.code ? 501 : 200 });
  };
});

const asked = () => calls.flatMap(({ request }) => request.arrivals ?? []);
const moving = (from, to) => ({ steps: transfer("move", { from, version: "1", to }) });

test("a plan is asked about as it will run, and one that brings no file is not", async () => {
  const deleting = [{ tree: "delete", from: "/b/d/" }, { steps: [{ action: "purge", from: "/b/f", version: "1" }] }];
  assert.equal((await audienceOf([...deleting, { vacated: "/b/d/" }])).needsConsent, false);
  assert.deepEqual(calls, []);
  const trees = ["/b/e/", "/c/e/"].map((to) => ({ tree: "move", from: "/b/d/", to }));
  assert.equal((await audienceOf([moving("/b/x", "/b/y"), moving("/b/x", "/c/x"), ...trees])).needsConsent, false);
  assert.deepEqual(asked(), [
    { from: "/b/x", fromVersion: "1", to: "/b/y", renames: true },
    { from: "/b/d/", to: "/b/e/", renames: true },
    { from: "/b/x", fromVersion: "1", to: "/c/x", renames: false },
    { from: "/b/d/", to: "/c/e/", renames: false },
  ]);
});

test("Undo of a Replace asks about the replaced version too", async () => {
  const done = { action: "rename", from: "/b/x", version: "1", to: "/b/y", over: "2", made: "3" };
  await audienceOf(undoPlan({ title: "", items: [] }, [[done]], []).items);
  assert.deepEqual(asked(), [
    { from: "/b/y", fromVersion: "3", to: "/b/x", renames: false },
    { from: "/b/y", fromVersion: "2", to: "/b/y", renames: false },
  ]);
});

test("many files and long names are sent in calls that the servers take", async () => {
  const names = Array.from({ length: 300 }, (_, index) => (index < 280 ? `${index}` : `${index}`.padEnd(300, "語")));
  await audienceOf(names.map((name) => moving(`/b/${name}`, `/b/p/${name}`)));
  assert.equal(asked().length, 300);
  assert.ok(calls.every(({ request, bytes }) => request.arrivals.length <= 128 && bytes < 13_000));
});

test("the pages of a restore and of its readers name each reader once", async () => {
  const link = { kind: "READER_KIND_LINK", name: "ann", path: "/b/p/" };
  server.RestorePath = ({ cursor, dryRun }) => {
    assert.ok(dryRun);
    return { restored: 1, versions: [{ path: `/b/p/f${cursor}`, version: "4" }], nextCursor: cursor ? "" : "2" };
  };
  server.NewReaders = ({ cursor, arrivals: [{ from }] }) =>
    cursor
      ? { ...NOBODY, readers: from === "/b/p/f2" ? [link, { kind: "READER_KIND_USER", name: "bob" }] : [link] }
      : { ...NOBODY, more: 2, nextCursor: "next" };
  const { named, more, doubt } = await audienceOf([{ method: "RestorePath", request: { path: "/b/p/" } }]);
  assert.deepEqual([[...named], more, doubt], [["Anyone with ann's link to b/p", "bob"], 2, ""]);
});

test("a hidden share and a server that cannot tell both need consent", async () => {
  server.NewReaders = () => ({ ...NOBODY, more: 1 });
  assert.ok((await audienceOf([moving("/b/x", "/b/y")])).needsConsent);
  server.NewReaders = () => ({ code: "unimplemented" });
  const older = await audienceOf([moving("/b/x", "/b/y")]);
  assert.deepEqual([older.needsConsent, older.doubt], [true, "The cluster is too old to tell."]);
  server.RestorePath = () => ({ restored: 1, nextCursor: "" });
  assert.ok((await audienceOf([{ method: "RestorePath", request: { path: "/b/" } }])).needsConsent);
});
