// Operations against a model of the server, with lost responses, reloads, and others who write meanwhile.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

Object.assign(globalThis, { location: { hash: "" }, addEventListener() {} });
const load = (name) => import(`../../../gateway/console/files/operations/${name}.js`);
const [{ advance, settle }, { Operation }, { transfer, undoPlan }] = await Promise.all(
  ["advance", "operation", "plan"].map(load),
);

/** Buckets without versioning. Only /b/ has a trash. */
let files, trash, position, unshared, after;

beforeEach(() => {
  [files, trash, position, unshared, after] = [new Map(), [], 0, [], {}];
});

const refuse = (code, detail = code) => {
  throw { code, detail };
};
const expect = (path, version) => (files.get(path)?.version ?? "0") === version || refuse("version_mismatch");
const below = (folder) => [...files.keys()].filter((path) => path.startsWith(folder)).sort();
const contents = () => Object.fromEntries([...files].map(([path, { contentHash }]) => [path, contentHash]));

function drop(path) {
  if (files.has(path) && path.startsWith("/b/")) trash.push(files.get(path));
  files.delete(path);
}

function write(path, content, version = String(++position)) {
  drop(path);
  files.set(path, { path, version, size: String(content.length), contentHash: content, arrivedPosition: "0" });
  return files.get(path);
}

/** It keeps the version's number. */
function rename(from, to) {
  const { contentHash, version } = files.get(from);
  files.delete(from);
  return Object.assign(write(to, contentHash, version), { arrivedPosition: String(++position) });
}

const find = ({ path, version }) =>
  (version ? [...files.values(), ...trash] : [...files.values()]).find(
    (file) => file.path === path && (!version || file.version === version),
  ) ?? refuse("not_found");

const methods = {
  Stat: ({ file }) => find(file),
  List({ bucket, prefix, cursor = "", limit = 1000 }) {
    const paths = below(`/${bucket}/${prefix}`).filter((path) => path > cursor);
    const entries = paths.slice(0, limit).map((path) => ({ file: files.get(path) }));
    return { entries, nextCursor: paths.length > limit ? paths[limit - 1] : "", position: String(position) };
  },
  Copy({ from, to, ifVersion }) {
    const { contentHash } = find(from);
    return expect(to, ifVersion) && write(to, contentHash);
  },
  Rename: ({ from, to, ifVersion, ifToVersion }) =>
    find({ path: from }) && expect(from, ifVersion) && expect(to, ifToVersion) && rename(from, to),
  Delete({ file, ifVersion }) {
    expect(find(file).path, ifVersion);
    drop(file.path);
    return { version: String(++position) };
  },
  RenamePrefix({ from, to }) {
    if (!below(from).length) refuse("not_found");
    if (below(to).length) refuse("already_exists");
    if (from.endsWith("/large/")) refuse("limit_exceeded");
    const renamed = below(from).map((path) => ({ key: rename(path, to + path.slice(from.length)).path }));
    return { files: renamed.length, renamed, position: String(++position) };
  },
  MoveFolder: ({ from, to }) => ({ moveId: JSON.stringify([from, to]) }),
  /** A file that is called `stop` stops it. */
  GetFolderMove({ moveId }) {
    const [from, to] = JSON.parse(moveId);
    const [next] = below(from);
    const ended = !next || next.endsWith("/stop");
    if (!ended) rename(next, to + next.slice(from.length));
    const error = ended && next ? { message: "you may not" } : null;
    return { ended, error, files: String(below(to).length), position: String(++position) };
  },
  ListLinks: () => ({ links: [] }),
  ListFolderGrants: () => ({ grants: [] }),
  ListFolderLinks: () => ({ links: [], nextCursor: "" }),
  EndFolderLinks({ path }) {
    unshared.push(path);
    return { ended: [{ path, user: "ann" }], endedGrants: [], kept: [], keptGrants: [], incomplete: null };
  },
  RestorePath: () => ({ restored: 1, deleted: 0, failed: [], ended: { links: [], grants: [] }, nextCursor: "" }),
};

/** `after[method]` runs once, between the change and its response, which it may replace. */
globalThis.fetch = async (url, { body }) => {
  const method = url.slice("/api/".length);
  let response;
  try {
    response = Response.json(methods[method](JSON.parse(body)));
  } catch (problem) {
    response = Response.json(problem, { status: 400 });
  }
  const hook = after[method];
  delete after[method];
  const replaced = hook?.();
  return replaced instanceof Response ? replaced : response;
};
const lost = () => refuse("the connection broke");

/** `journal` is what a reload would find. */
function begin(...items) {
  const operation = new Operation("ann", "1", { title: "", verb: "done", undoVerb: "undone", items });
  operation.save = async () => {
    operation.journal = structuredClone(operation.progress);
  };
  return operation;
}
const reloaded = ({ plan, journal }) => Object.assign(begin(...plan.items), { progress: journal });

async function finish(operation) {
  while (!operation.isAtEnd) await advance(operation);
  return operation;
}
const undo = ({ plan, history }) => finish(begin(...undoPlan(plan, history, []).items));
const failed = ({ problems }) => problems.map(({ path }) => path);
const one = (verb, { path, version, size }, to, over) => ({
  steps: transfer(verb, { from: path, version, size, to, over }),
});
const moment = () => ({ position: String(position) });

test("a delete spares what was written or moved there since the question", async () => {
  write("/c/elsewhere", "moved in");
  write("/c/a/old", "old");
  write("/c/a2/neighbor", "neighbor");
  const operation = begin({ tree: "delete", from: "/c/a/", agreed: moment() });
  write("/c/a/new", "new");
  rename("/c/elsewhere", "/c/a/moved");
  assert.deepEqual(failed(await finish(operation)), ["/c/a/moved", "/c/a/new"]);
  assert.deepEqual(below("/c/"), ["/c/a/moved", "/c/a/new", "/c/a2/neighbor"]);
});

test("a delete takes files that are listed without a position of arrival", async () => {
  delete write("/c/a/old", "old").arrivedPosition;
  const operation = begin({ tree: "delete", from: "/c/a/", agreed: moment() });
  delete write("/c/a/new", "new").arrivedPosition;
  assert.deepEqual([failed(await finish(operation)), below("/c/")], [["/c/a/new"], ["/c/a/new"]]);
});

test("a merge does not replace a file that was moved there after the question", async () => {
  for (const path of ["/c/a/f", "/c/a/g", "/c/z/g", "/c/other"]) write(path, path);
  const operation = begin({ tree: "move", from: "/c/a/", to: "/c/z/", onTaken: "replace", agreed: moment() });
  rename("/c/other", "/c/z/f");
  await finish(operation);
  assert.deepEqual(contents(), { "/c/a/f": "/c/a/f", "/c/z/f": "/c/other", "/c/z/g": "/c/a/g" });
});

test("Undo keeps a copy whose original was written over", async () => {
  const operation = await finish(begin(one("copy", write("/c/f", "first"), "/c/backup")));
  write("/c/f", "second");
  assert.deepEqual(failed(await undo(operation)), ["/c/backup"]);
  assert.equal(contents()["/c/backup"], "first");
});

test("a move to another bucket keeps the original if its copy was written over", async () => {
  after.Copy = () => write("/b/f", "another's");
  assert.deepEqual(failed(await finish(begin(one("move", write("/c/f", "mine"), "/b/f")))), ["/c/f"]);
  assert.equal(contents()["/c/f"], "mine");
});

test("a file that has changed since it was selected replaces nothing in another bucket", async () => {
  const item = one("move", write("/b/f", "stale"), "/c/f", write("/c/f", "only copy").version);
  write("/b/f", "fresh");
  assert.deepEqual(failed(await finish(begin(item))), ["/b/f"]);
  assert.deepEqual(contents(), { "/b/f": "fresh", "/c/f": "only copy" });
});

test("after a reload, files that have left a bucket without trash count as moved, and go back", async () => {
  write("/c/a/f", "f");
  const first = begin({ tree: "move", from: "/c/a/", to: "/b/a/" });
  after.Delete = lost;
  await assert.rejects(finish(first));
  const operation = await finish(reloaded(first));
  assert.deepEqual([failed(operation), operation.progress.files, unshared], [[], 1, ["/c/a/"]]);
  await undo(operation);
  assert.deepEqual(contents(), { "/c/a/f": "f" });
});

test("a rename whose response was lost ends the links, also if the old name is in use again", async () => {
  write("/b/a/f", "f");
  const operation = begin({ tree: "move", from: "/b/a/", to: "/b/z/" });
  after.RenamePrefix = lost;
  await assert.rejects(finish(operation));
  write("/b/a/private", "private");
  assert.deepEqual([failed(await finish(operation)), unshared], [[], ["/b/a/"]]);
});

test("a large folder is moved by the cluster, and its links end only afterwards", async () => {
  for (const name of ["1", "2"]) write(`/b/large/${name}`, name);
  const operation = begin({ tree: "move", from: "/b/large/", to: "/b/z/" });
  after.GetFolderMove = lost;
  await assert.rejects(finish(operation));
  assert.deepEqual(unshared, []);
  assert.deepEqual([failed(await finish(operation)), operation.progress.files], [[], 2]);
  assert.deepEqual([below("/b/"), unshared], [["/b/z/1", "/b/z/2"], ["/b/large/"]]);
});

test("a move that the cluster has stopped is named, and ends no grant", async () => {
  for (const name of ["1", "stop", "z"]) write(`/b/large/${name}`, name);
  const { problems } = await finish(begin({ tree: "move", from: "/b/large/", to: "/b/z/" }));
  assert.match(problems[0].why, /stopped after 1 file: you may not/);
  assert.deepEqual([below("/b/"), unshared], [["/b/large/stop", "/b/large/z", "/b/z/1"], []]);
});

test("half a move is not taken for a whole one after a reload", async () => {
  for (const name of ["1", "stop"]) write(`/b/large/${name}`, name);
  const first = begin({ tree: "move", from: "/b/large/", to: "/b/z/" });
  after.MoveFolder = () => rename("/b/large/1", "/b/z/1") && lost();
  await assert.rejects(finish(first));
  await settle(reloaded(first));
  assert.deepEqual(unshared, []);
});

test("a response that breaks off is no refusal", async () => {
  after.Rename = () => new Response('{"vers');
  const operation = await finish(begin(one("move", write("/b/f", "f"), "/b/g")));
  assert.deepEqual([failed(operation), operation.progress.files], [[], 1]);
});

test("Undo of an interrupted merge never takes the other folder along", async () => {
  write("/b/a/f", "f");
  write("/b/z/theirs", "theirs");
  const first = begin({ tree: "move", from: "/b/a/", to: "/b/z/", onTaken: "both", agreed: moment() });
  Object.assign(after, { RenamePrefix: lost, Rename: lost });
  await assert.rejects(finish(first));
  after = {};
  drop("/b/a/f");
  const operation = reloaded(first);
  await settle(operation);
  await undo(operation);
  assert.equal(contents()["/b/z/theirs"], "theirs");
});

test("a file that arrives behind the cursor is not left in the old folder without a word", async () => {
  write("/b/a/f", "f");
  after.Copy = () => write("/b/a/late", "late");
  assert.deepEqual(failed(await finish(begin({ tree: "move", from: "/b/a/", to: "/c/a/" }))), ["/b/a/"]);
});

test("a deletion that comes back in part says so", async () => {
  const { progress } = await finish(begin({ method: "RestorePath", request: { path: "/b/" }, expected: 3 }));
  assert.match(progress.warnings.join(), /^2 files/);
});
