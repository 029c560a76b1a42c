// node demo.js dfs://BUCKET/KEY: registers a file on a chain in this process, answers one round and misses the next.

import { spawnSync } from "node:child_process";
import { deploy } from "./chain.js";

const PERIOD = 100;
const SAMPLES = 3;

const file = process.argv[2];
if (process.argv.length !== 3 || file.startsWith("-")) {
  console.error("usage: node demo.js dfs://BUCKET/KEY");
  process.exit(2);
}

/** @param {string[]} options */
function calldata(...options) {
  const { error, status, stdout } = spawnSync(
    process.env.DFSCTL ?? "dfsctl",
    ["prove", file, "--evm", "--quiet", ...options],
    {
      encoding: "utf8",
      stdio: ["ignore", "pipe", "inherit"],
    },
  );
  if (error) console.error(`cannot run dfsctl (${error.message}): put it on the PATH, or name it in DFSCTL`);
  if (status !== 0) process.exit(status ?? 1);
  return stdout.trim();
}

const registration = calldata(`--period=${PERIOD}`, `--samples=${SAMPLES}`);
const chain = await deploy();
const registered = await chain.send(registration);
const id = BigInt(registered.returned);
console.log(`registered with id ${id}: ${registered.gas} gas`);

chain.mine(PERIOD + 1);
const challenge = await chain.call("challenge", id);
const answered = await chain.send(calldata("--challenge", challenge.returned));
console.log(`round 1 answered with ${SAMPLES} samples: ${answered.gas} gas`);

chain.mine(2 * PERIOD);
const [passed, missed] = (await chain.call("status", id)).values;
console.log(`round 2 left out: ${passed} passed, ${missed} missed`);
