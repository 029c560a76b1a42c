// The scenario prove-evm runs this beside the files of examples/ethereum, with a cluster, `content` and `shapes.json`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { getBytes, hexlify } from "ethers/utils";
import { deploy, GAS_LIMIT } from "./chain.js";

const MIB = 1 << 20;
const PERIOD = 1000;
const chain = await deploy();
const content = readFileSync("content");
const shapes = JSON.parse(readFileSync("shapes.json"));

const dfsctl = (line) => execFileSync(process.env.DFSCTL, line.split(" "), { encoding: "utf8", stdio: "pipe" }).trim();
const json = (line) => JSON.parse(dfsctl(`${line} --output json`));
const status = async (id) => (await chain.call("status", id)).values.map(Number);
const verifies = async (...proof) => (await chain.call("verifyLeaf", ...proof)).values[0];
const samplesOf = (calldata) => chain.abi.decodeFunctionData("answer", calldata)[2].map((sample) => sample.toObject());

/** Not node:test, which tracks every promise: the EVM makes some for each opcode. */
async function test(name, body) {
  console.log(`- ${name}`);
  await body();
}

function put(file, length) {
  writeFileSync("source", content.subarray(0, length));
  dfsctl(`put source ${file}`);
  return file;
}

async function register(file, samples, period = PERIOD) {
  return BigInt((await chain.send(dfsctl(`prove ${file} --evm --samples ${samples} --period ${period}`))).returned);
}

/** Registers the file, and goes to the first block of its first round. */
async function firstRound(file, samples) {
  const id = await register(file, samples);
  chain.mine(PERIOD + 1);
  return id;
}

async function answer(file, id) {
  return dfsctl(`prove ${file} --evm --challenge ${(await chain.call("challenge", id)).returned}`);
}

function flipped(hex) {
  const bytes = getBytes(hex);
  bytes[bytes.length - 1] ^= 1;
  return hexlify(bytes);
}

dfsctl("bucket create plain --versioning on");
const oneChunk = put("dfs://plain/one", 4 * MIB);
const fiveChunks = put("dfs://plain/five", 19 * MIB + 12_345);

await test("leaves of chunks and shards of every shape are accepted", async () => {
  assert.ok(shapes.length > 40);
  let most = 0;
  for (const proof of shapes) {
    const { values, gas } = await chain.call("verifyLeaf", ...proof);
    assert.ok(values[0], `leaf ${proof[2]} of ${proof[1]} bytes`);
    most = Math.max(most, gas);
  }
  console.log(`${shapes.length} leaves, at most ${most} gas`);
  const [samples] = (await chain.call("MAX_SAMPLES")).values;
  assert.ok(Number(samples) * most < GAS_LIMIT);
});

await test("a changed leaf, index or path is rejected", async () => {
  const some = shapes.filter(([, length]) => [81, 1025, 65_633].includes(length));
  assert.equal(some.length, 5);
  for (const [id, length, index, leaf, siblings] of some) {
    assert.ok(!(await verifies(id, length, index, flipped(leaf), siblings)));
    assert.ok(!(await verifies(id, length, index, `${leaf}00`, siblings)));
    assert.ok(!(await verifies(id, length, index ^ 1, leaf, siblings)));
    assert.ok(!(await verifies(id, length, index, leaf, [...siblings, id])));
    if (siblings.length > 0) assert.ok(!(await verifies(id, length, index, leaf, siblings.slice(0, -1))));
  }
});

await test("a sample of a 4 MiB chunk takes under 800,000 gas, with calldata and base cost", async () => {
  let calldata;
  // The two leaves of the tail have a short path, and would be too cheap.
  do calldata = await answer(oneChunk, await firstRound(oneChunk, 1));
  while (samplesOf(calldata)[0].siblings.length === 2);
  assert.equal(samplesOf(calldata)[0].siblings.length, 13);
  const { gas } = await chain.send(calldata);
  console.log(`${gas} gas, ${getBytes(calldata).length} bytes of calldata`);
  assert.ok(gas < 800_000);
});

await test("a round of 20 samples passes only as dfsctl printed it", async () => {
  const id = await firstRound(fiveChunks, 20);
  const calldata = await answer(fiveChunks, id);
  const [first, ...rest] = samplesOf(calldata);
  assert.equal(chain.abi.encodeFunctionData("answer", [id, 1, [first, ...rest]]), calldata);
  for (const [change, error] of [
    [{ leaf: flipped(first.leaf) }, /WrongLeaf/],
    [{ siblings: [...first.siblings].with(0, flipped(first.siblings[0])) }, /WrongLeaf/],
    [{ chunkId: flipped(first.chunkId) }, /WrongChunk/],
    [{ length: first.length + 1n }, /WrongChunk/],
    [{ offset: first.offset + 1024n }, /WrongChunk/],
    [{ path: [] }, /WrongChunk/],
    [rest.find((other) => other.chunkId !== first.chunkId), /WrongChunk/],
  ]) {
    await assert.rejects(chain.call("answer", id, 1, [{ ...first, ...change }, ...rest]), error);
  }
  await assert.rejects(chain.call("answer", id, 1, [first]), /WrongSampleCount/);
  assert.deepEqual(await status(id), [0, 0]);
  console.log(`${(await chain.send(calldata)).gas} gas, ${getBytes(calldata).length} bytes of calldata`);
  assert.deepEqual(await status(id), [1, 0]);
});

await test("a replayed proof is rejected, also under another id or round, where its indices are wrong", async () => {
  const twin = await register(oneChunk, 3);
  const id = await firstRound(oneChunk, 3);
  const calldata = await answer(oneChunk, id);
  await chain.send(calldata);
  await assert.rejects(chain.send(calldata), /AlreadyAnswered/);
  await assert.rejects(chain.call("answer", twin, 1, samplesOf(calldata)), /WrongLeaf/);
  chain.mine(PERIOD);
  await assert.rejects(chain.send(calldata), /RoundNotOpen/);
  await assert.rejects(chain.call("answer", id, 2, samplesOf(calldata)), /WrongLeaf/);
  assert.deepEqual(await status(id), [1, 0]);
});

await test("a proof counts up to its deadline, and one block later the round is missed", async () => {
  for (const period of [PERIOD, 10]) {
    const [punctual, late] = [await register(oneChunk, 1, period), await register(oneChunk, 1, period)];
    assert.deepEqual(await status(late), [0, 0]);
    chain.mine(period);
    await assert.rejects(chain.call("challenge", late), /RoundNotOpen/);
    chain.mine(1);
    const answers = [await answer(oneChunk, punctual), await answer(oneChunk, late)];
    chain.mine(Math.min(period, 256) - 1);
    await chain.send(answers[0]);
    chain.mine(1);
    await assert.rejects(chain.send(answers[1]), /RoundNotOpen/);
    assert.deepEqual(await status(punctual), [1, 0]);
    assert.deepEqual(await status(late), [0, 1]);
  }
});

await test("a registration stays with its version", async () => {
  const file = put("dfs://plain/short", 16_385);
  const { version } = json(`prove ${file} --evm`);
  const id = await firstRound(file, 2);
  put(file, 65_535);
  await assert.rejects(answer(file, id), /--version/);
  await chain.send(await answer(`${file} --version ${version}`, id));
  assert.deepEqual(await status(id), [1, 0]);
});

await test("what cannot be registered is refused", async () => {
  dfsctl("bucket create common --realm shared");
  dfsctl(`cp ${put("dfs://common/file", 100_000)} dfs://plain/copied`);
  await assert.rejects(register("dfs://common/file", 1), /shared realm/);
  await assert.rejects(register("dfs://plain/copied", 1), /shared realm/);
  assert.ok(json("prove dfs://common/file").ok);
  await assert.rejects(register(put("dfs://plain/small", 100), 1), /nothing to challenge/);
  await assert.rejects(register(oneChunk, 33), /at most 32/);
  await assert.rejects(chain.call("register", shapes[0][0], 1, 0, 1), /InvalidRegistration/);
  await assert.rejects(status(999), /UnknownRegistration/);
});

await test("the demo runs", () => {
  const printed = execFileSync(process.execPath, ["demo.js", oneChunk], { encoding: "utf8" });
  console.log(printed);
  assert.match(printed, /1 passed, 1 missed/);
});

await test("a registration outlasts the conversion to shards, and the loss of a node", async () => {
  dfsctl("bucket create coded --realm none");
  const file = put("dfs://coded/file", 3 * MIB + 1);
  const id = await firstRound(file, 3);
  const fromReplicas = await answer(file, id);
  dfsctl("bucket set coded --erasure 2+1");
  const deadline = Date.now() + 180_000;
  // No node may fail a challenge while its replica gives way to a shard.
  while (json("cluster status").coded_chunks === 0 || json(`prove ${file}`).nodes.some((node) => node.proven > 1)) {
    assert.ok(Date.now() < deadline, "the conversion does not end");
    await setTimeout(100);
  }
  assert.equal(json(`prove ${file}`).fewest_copies, 2);
  dfsctl(`dev stop n1 --data-dir ${process.env.CLUSTER_DIR}`);
  assert.equal(await answer(file, id), fromReplicas);
  await chain.send(fromReplicas);
  assert.deepEqual(await status(id), [1, 0]);
});
