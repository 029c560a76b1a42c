// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.30;

/// @title Checks that one leaf belongs to a BLAKE3 hash
/// @notice BLAKE3 cuts its input into leaves of 1 KiB, which it calls chunks, and joins them in a binary tree.
/// @dev A chaining value or half a block is eight 32-bit words in a uint256, the first word on top.
library Blake3 {
    uint256 internal constant LEAF_BYTES = 1024;
    uint256 private constant BLOCK_BYTES = 64;
    uint256 private constant IV = 0x6a09e667_bb67ae85_3c6ef372_a54ff53a_510e527f_9b05688c_1f83d9ab_5be0cd19;

    uint256 private constant LEAF_START = 1;
    uint256 private constant LEAF_END = 2;
    uint256 private constant PARENT = 4;
    uint256 private constant ROOT = 8;

    uint256 private constant WORD = 0xffffffff;
    /// @dev A row of the 4x4 state is four words, each in a lane of 64 bits. So one addition adds four words, and the
    /// carries fall into the gaps.
    uint256 private constant LANES = 0x00000000ffffffff_00000000ffffffff_00000000ffffffff_00000000ffffffff;
    uint256 private constant LOW_PAIRS = 0xffffffffffffffff_0000000000000000_ffffffffffffffff;
    uint256 private constant LOW_HALVES = 0x0000ffff_0000ffff_0000ffff_0000ffff_0000ffff_0000ffff_0000ffff_0000ffff;
    uint256 private constant LOW_BYTES = 0x00ff00ff_00ff00ff_00ff00ff_00ff00ff_00ff00ff_00ff00ff_00ff00ff_00ff00ff;

    /// @notice Whether `leaf` is leaf number `index` of the `length` bytes that have this `hash`.
    /// @param length Must not come from the prover: it fixes the shape of the tree.
    /// @param siblings Chaining values, from the leaf's sibling upwards.
    function verifyLeaf(bytes32 hash, uint256 length, uint256 index, bytes calldata leaf, bytes32[] calldata siblings)
        internal
        pure
        returns (bool)
    {
        uint256 width = (length + LEAF_BYTES - 1) / LEAF_BYTES;
        if (index >= width || leaf.length != min(LEAF_BYTES, length - index * LEAF_BYTES)) return false;

        // One buffer for all compressions: memory is never freed, and its price is quadratic.
        uint256[16] memory message;
        uint256 value = hashLeaf(message, leaf, index, width == 1 ? ROOT : 0);
        uint256 used = 0;
        for (; width > 1; (index, width) = (index / 2, (width + 1) / 2)) {
            // The last node of an odd level has no sibling, and moves up as it is.
            if ((index ^ 1) >= width) continue;
            if (used == siblings.length) return false;
            uint256 sibling = littleEndian(siblings[used++]);
            if (index % 2 == 0) load(message, value, sibling);
            else load(message, sibling, value);
            value = compress(IV, message, 0, BLOCK_BYTES, width == 2 ? PARENT | ROOT : PARENT);
        }
        return used == siblings.length && value == littleEndian(hash);
    }

    function hashLeaf(uint256[16] memory message, bytes calldata leaf, uint256 index, uint256 rootFlag)
        private
        pure
        returns (uint256 value)
    {
        value = IV;
        for (uint256 start = 0; start < leaf.length; start += BLOCK_BYTES) {
            bytes calldata rest = leaf[start:];
            // The conversion to bytes32 pads a short block with zeros, as BLAKE3 does.
            load(message, littleEndian(bytes32(rest)), littleEndian(bytes32(rest[min(32, rest.length):])));
            uint256 flags = (start == 0 ? LEAF_START : 0) | (rest.length <= BLOCK_BYTES ? LEAF_END | rootFlag : 0);
            value = compress(value, message, index, min(BLOCK_BYTES, rest.length), flags);
        }
    }

    /// @dev BLAKE3's compression function. It leaves the message `m` permuted.
    function compress(uint256 value, uint256[16] memory m, uint256 counter, uint256 length, uint256 flags)
        private
        pure
        returns (uint256)
    {
        (uint256 a, uint256 b, uint256 c) = (spread(value >> 128), spread(uint128(value)), spread(IV >> 128));
        uint256 d = row(counter & WORD, counter >> 32, length, flags);
        for (uint256 round = 0; round < 7; round++) {
            if (round > 0) permute(m);
            (a, b, c, d) = mix(a, b, c, d, row(m[0], m[2], m[4], m[6]), row(m[1], m[3], m[5], m[7]));
            // Turning the rows makes columns of the diagonals.
            (b, c, d) = (b << 64 | b >> 192, c << 128 | c >> 128, d << 192 | d >> 64);
            (a, b, c, d) = mix(a, b, c, d, row(m[8], m[10], m[12], m[14]), row(m[9], m[11], m[13], m[15]));
            (b, c, d) = (b >> 64 | b << 192, c >> 128 | c << 128, d >> 192 | d << 64);
        }
        return gather(a ^ c) << 128 | gather(b ^ d);
    }

    /// @dev The function G, on all four columns at once.
    function mix(uint256 a, uint256 b, uint256 c, uint256 d, uint256 x, uint256 y)
        private
        pure
        returns (uint256, uint256, uint256, uint256)
    {
        // Multiplying by this repeats each word in its gap, so that a shift to the right rotates it.
        uint256 twice = 0x1_00000001;
        unchecked {
            a = (a + b + x) & LANES;
            d = ((d ^ a) * twice >> 16) & LANES;
            c = (c + d) & LANES;
            b = ((b ^ c) * twice >> 12) & LANES;
            a = (a + b + y) & LANES;
            d = ((d ^ a) * twice >> 8) & LANES;
            c = (c + d) & LANES;
            b = ((b ^ c) * twice >> 7) & LANES;
        }
        return (a, b, c, d);
    }

    /// @dev The message permutation, which has two cycles.
    function permute(uint256[16] memory m) private pure {
        (m[0], m[2], m[3], m[10], m[12], m[9], m[11], m[5]) = (m[2], m[3], m[10], m[12], m[9], m[11], m[5], m[0]);
        (m[1], m[6], m[4], m[7], m[13], m[14], m[15], m[8]) = (m[6], m[4], m[7], m[13], m[14], m[15], m[8], m[1]);
    }

    function load(uint256[16] memory message, uint256 first, uint256 second) private pure {
        unchecked {
            for (uint256 i = 0; i < 8; i++) {
                message[i] = (first >> (224 - 32 * i)) & WORD;
                message[i + 8] = (second >> (224 - 32 * i)) & WORD;
            }
        }
    }

    function row(uint256 w0, uint256 w1, uint256 w2, uint256 w3) private pure returns (uint256) {
        return w0 << 192 | w1 << 128 | w2 << 64 | w3;
    }

    /// @dev Four adjacent words as a row.
    function spread(uint256 words) private pure returns (uint256) {
        words = (words | words << 64) & LOW_PAIRS;
        return (words | words << 32) & LANES;
    }

    /// @dev A row as four adjacent words.
    function gather(uint256 lanes) private pure returns (uint256) {
        lanes = (lanes | lanes >> 32) & LOW_PAIRS;
        return uint128(lanes | lanes >> 64);
    }

    /// @dev Reads eight little-endian words.
    function littleEndian(bytes32 data) private pure returns (uint256 words) {
        words = uint256(data);
        words = (words & LOW_BYTES) << 8 | (words >> 8) & LOW_BYTES;
        words = (words & LOW_HALVES) << 16 | (words >> 16) & LOW_HALVES;
    }

    function min(uint256 a, uint256 b) private pure returns (uint256) {
        return a < b ? a : b;
    }
}
