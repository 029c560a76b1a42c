// The verifier on an EVM in this process, with made-up blocks. Nothing here uses the network.

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { Common, Hardfork, Mainnet } from "@ethereumjs/common";
import { createEVM } from "@ethereumjs/evm";
import { createZeroAddress } from "@ethereumjs/util";
import { Interface } from "ethers/abi";
import { getBytes, hexlify } from "ethers/utils";
import solc from "solc";

/** The most that one transaction may use (EIP-7825). */
export const GAS_LIMIT = 2 ** 24;

function compile() {
  const sources = ["PossessionVerifier.sol", "Blake3.sol"].map((name) => [
    name,
    { content: readFileSync(new URL(name, import.meta.url), "utf8") },
  ]);
  const settings = {
    viaIR: true,
    optimizer: { enabled: true, runs: 1_000_000 },
    evmVersion: "prague",
    outputSelection: { "*": { PossessionVerifier: ["abi", "evm.bytecode.object"] } },
  };
  const input = { language: "Solidity", sources: Object.fromEntries(sources), settings };
  const output = JSON.parse(solc.compile(JSON.stringify(input)));
  /** @type {{formattedMessage: string}[]} */
  const errors = output.errors ?? [];
  if (errors.length > 0) throw new Error(errors.map((error) => error.formattedMessage).join("\n"));
  const contract = output.contracts["PossessionVerifier.sol"].PossessionVerifier;
  return { abi: new Interface(contract.abi), code: getBytes(`0x${contract.evm.bytecode.object}`) };
}

/**
 * What a whole transaction costs: the base, its calldata with the floor of EIP-7623, and its execution.
 * @param {Uint8Array} data
 * @param {number} execution
 */
function transactionGas(data, execution) {
  const tokens = data.reduce((sum, byte) => sum + (byte === 0 ? 1 : 4), 0);
  return 21_000 + Math.max(4 * tokens + execution, 10 * tokens);
}

/** A chain of which only the block hashes exist. They are random. */
function randomBlocks() {
  /** @type {Map<number, Uint8Array>} */
  const hashes = new Map();
  return {
    /** @param {number} number */
    async getBlock(number) {
      const hash = hashes.get(number) ?? randomBytes(32);
      hashes.set(number, hash);
      return { hash: () => hash };
    },
    async putBlock() {},
    shallowCopy() {
      return this;
    },
  };
}

/** Compiles the verifier and deploys it on a new chain. */
export async function deploy() {
  const { abi, code } = compile();
  const common = new Common({ chain: Mainnet, hardfork: Hardfork.Prague });
  const evm = await createEVM({ common, blockchain: randomBlocks() });
  const gasLimit = BigInt(GAS_LIMIT);
  const header = {
    number: 1n,
    coinbase: createZeroAddress(),
    timestamp: 0n,
    difficulty: 0n,
    prevRandao: new Uint8Array(32),
    gasLimit,
    getBlobGasPrice: () => undefined,
  };
  const created = await evm.runCall({ data: code, gasLimit });
  if (created.execResult.exceptionError) throw new Error(created.execResult.exceptionError.error);

  /**
   * Runs calldata in the current block. A revert throws the name of the contract's error.
   * @param {string} calldata
   */
  async function send(calldata) {
    // Each transaction begins with cold storage.
    await evm.journal.cleanup();
    evm.stateManager.originalStorageCache.clear();
    const data = getBytes(calldata);
    const { execResult } = await evm.runCall({ to: created.createdAddress, data, gasLimit, block: { header } });
    const returned = hexlify(execResult.returnValue);
    if (execResult.exceptionError) {
      throw new Error(returned === "0x" ? execResult.exceptionError.error : abi.parseError(returned)?.name);
    }
    return { returned, gas: transactionGas(data, Number(execResult.executionGasUsed)) };
  }

  /**
   * @param {string} name
   * @param {unknown[]} args
   */
  async function call(name, ...args) {
    const result = await send(abi.encodeFunctionData(name, args));
    return { ...result, values: abi.decodeFunctionResult(name, result.returned).toArray() };
  }

  /** @param {number} blocks */
  function mine(blocks) {
    header.number += BigInt(blocks);
  }

  return { abi, send, call, mine };
}
