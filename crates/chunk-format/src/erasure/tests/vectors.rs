//! The golden vectors of docs/reference/formats.md, which a Python program computed from the formula there. If you change a value
//! here, you have changed the format.

use dfs_types::ids::hex;

use super::*;

/// Plaintext length, code, length of a parity shard, and BLAKE3 of all shard ids in order.
const STRIPES: &[(usize, &str, usize, &str)] = &[
    (1, "2+1", 65_712, "612e6aefb0efb8517cfe7114fe5f4d159fd135a591cd608093489487f67cbe99"),
    (65_535, "4+2", 65_744, "d570ab16010a2b1bb6980682e49cd46f9222c4b1048d927e6ad49942111cdf70"),
    (65_537, "2+1", 65_760, "d4e858d9240705200905a503a7273f91fec8a1503be8598e16b9dc74f267aeb7"),
    (1_000_000, "10+4", 131_968, "9cdbfe8aaa6173fb2c85fcc1f42f31e75c4d1d399e09d25655da4410d5b56077"),
    (4_194_304, "2+1", 2_100_384, "0c9157e2075c4ff0acd82c7cba3527a98602a76c2e56045a4d402523cf23c364"),
    (4_194_304, "4+2", 1_051_808, "c4c191a6401767003ecd9d67b726312b1bab096f4d690bb5ae1fd49344af225c"),
    (4_194_304, "8+3", 527_520, "c830357250a20dc118def8a38d67bbb291d49bcedb4c236f49e2924248d9d0d9"),
    (4_194_304, "16+4", 265_376, "bb71e539943cd990b71dd5128b8f99be3b67300031817de0a8219248cfec109a"),
];

#[test]
fn shard_ids_stay_as_they_are() {
    for &(length, name, parity_length, hash) in STRIPES {
        let StoredStripe { shards, .. } = StoredStripe::new(code(name), length);
        let ids: Vec<u8> = shards.iter().flat_map(|shard| shard.id.0).collect();
        assert_eq!(shards.last().unwrap().bytes.len(), parity_length, "{length} as {name}");
        assert_eq!(hex(blake3::hash(&ids).as_bytes()), hash, "{length} as {name}");
    }
}
