// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.30;

import {Blake3} from "./Blake3.sol";

/// @title Records whether the bytes of a Distribute file can still be produced
/// @notice An example, not audited. It holds no funds and has no administrator. Any account may register and answer.
/// @dev Round r of a registration is drawn by the hash of block `start + r * period`, from r = 1 on. The schedule is
/// fixed and a round without an answer counts as missed, so a prover cannot wait for a draw that suits it.
contract PossessionVerifier {
    /// @notice So many samples fit into the gas limit of one transaction.
    uint256 public constant MAX_SAMPLES = 32;
    /// @notice Blocks after the draw in which a round can be answered, unless the next round begins earlier.
    /// The EVM knows no older block hash.
    uint256 public constant MAX_WINDOW = 256;

    struct Registration {
        bytes32 root; // of a Keccak Merkle tree over (id, length, offset) of each sealed chunk
        uint64 size; // of all sealed chunks together
        uint32 samples;
        uint32 period; // in blocks
        uint48 start;
        uint40 lastPassed;
        uint40 passed;
    }

    /// @notice All that a prover needs. `dfsctl prove --evm --challenge` takes it as it is returned.
    struct Challenge {
        uint256 id;
        uint256 round;
        bytes32 root;
        uint256 samples;
        bytes32 seed;
    }

    struct Sample {
        bytes32 chunkId; // the BLAKE3 hash of the sealed chunk
        uint64 length;
        uint64 offset;
        bytes32[] path; // from these three to the registered root
        bytes leaf;
        bytes32[] siblings; // from the leaf to the chunk id
    }

    Registration[] public registrations;

    event Registered(uint256 indexed id, address indexed owner, bytes32 indexed root);
    event Passed(uint256 indexed id, uint256 round);

    error InvalidRegistration();
    error UnknownRegistration();
    error RoundNotOpen();
    error AlreadyAnswered();
    error WrongSampleCount();
    error WrongChunk(uint256 sample);
    error WrongLeaf(uint256 sample);

    function register(bytes32 root, uint64 size, uint32 samples, uint32 period) external returns (uint256 id) {
        require(size > 0 && period > 0 && samples > 0 && samples <= MAX_SAMPLES, InvalidRegistration());
        id = registrations.length;
        registrations.push(Registration(root, size, samples, period, uint48(block.number), 0, 0));
        emit Registered(id, msg.sender, root);
    }

    /// @notice The round that waits for its answer. Reverts if there is none.
    function challenge(uint256 id) public view returns (Challenge memory) {
        Registration storage file = find(id);
        (uint256 round, uint256 drawBlock, bool open) = latestRound(file);
        require(open, RoundNotOpen());
        require(round > file.lastPassed, AlreadyAnswered());
        bytes32 seed = keccak256(abi.encode(blockhash(drawBlock), address(this), id, round));
        return Challenge(id, round, file.root, file.samples, seed);
    }

    /// @notice Passes a round. A wrong answer reverts and counts for nothing, so a third party cannot spoil a round.
    function answer(uint256 id, uint256 round, Sample[] calldata samples) external {
        Challenge memory asked = challenge(id);
        require(round == asked.round, RoundNotOpen());
        require(samples.length == asked.samples, WrongSampleCount());
        Registration storage file = registrations[id];
        for (uint256 i = 0; i < samples.length; i++) {
            Sample calldata sample = samples[i];
            // A byte is drawn, not a chunk, so that all bytes are equally likely.
            uint256 drawn = uint256(keccak256(abi.encode(asked.seed, i))) % file.size;
            bool holdsByte = sample.offset <= drawn && drawn - sample.offset < sample.length;
            require(holdsByte && rootOf(sample) == asked.root, WrongChunk(i));
            uint256 index = (drawn - sample.offset) / Blake3.LEAF_BYTES;
            require(verifyLeaf(sample.chunkId, sample.length, index, sample.leaf, sample.siblings), WrongLeaf(i));
        }
        file.lastPassed = uint40(round);
        file.passed++;
        emit Passed(id, round);
    }

    /// @notice The record so far. A round that can still be answered is in neither number.
    function status(uint256 id) external view returns (uint256 passed, uint256 missed) {
        Registration storage file = find(id);
        (uint256 round,, bool open) = latestRound(file);
        uint256 decided = open && round > file.lastPassed ? round - 1 : round;
        return (file.passed, decided - file.passed);
    }

    /// @notice Checks one leaf of any chunk or shard, apart from all rounds.
    function verifyLeaf(bytes32 chunkId, uint64 length, uint256 index, bytes calldata leaf, bytes32[] calldata siblings)
        public
        pure
        returns (bool)
    {
        return Blake3.verifyLeaf(chunkId, length, index, leaf, siblings);
    }

    function find(uint256 id) private view returns (Registration storage) {
        require(id < registrations.length, UnknownRegistration());
        return registrations[id];
    }

    /// @dev The last round that was drawn before this block; 0 before the first.
    function latestRound(Registration storage file) private view returns (uint256 round, uint256 drawBlock, bool open) {
        if (block.number > file.start) round = (block.number - 1 - file.start) / file.period;
        drawBlock = file.start + round * file.period;
        open = round > 0 && block.number - drawBlock <= MAX_WINDOW;
    }

    /// @dev An entry hashes three words and an inner node two, so neither can pass for the other.
    function rootOf(Sample calldata sample) private pure returns (bytes32 node) {
        node = keccak256(abi.encode(sample.chunkId, sample.length, sample.offset));
        for (uint256 i = 0; i < sample.path.length; i++) {
            bytes32 other = sample.path[i];
            node = keccak256(node < other ? abi.encode(node, other) : abi.encode(other, node));
        }
    }
}
