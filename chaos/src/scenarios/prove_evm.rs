//! Runs the tests of examples/ethereum: the contract on an EVM, with the calldata of `dfsctl` from a real cluster.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use chunk_format::erasure::ShardSet;
use chunk_format::leaf::{LEAF_BYTES, LeafProof};
use chunk_format::seal::{SealedChunk, content_secret, plain_hash, seal};
use dfs_types::ids::hex;
use dfs_types::{ChunkId, Secret};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::faults::needs;
use crate::scenario::Weight;
use crate::{coded, content};

pub const PROVE_EVM: Scenario = Scenario {
    name: "prove-evm",
    about: "The Solidity verifier accepts the calldata of dfsctl prove --evm and chunks of every shape, rejects wrong, \
            replayed and late proofs, and stays within its gas.",
    run: prove_evm,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const FORMATS: &str = include_str!("../../../docs/reference/formats.md");
/// The plaintext lengths of its vectors.
const VECTORS: [usize; 6] = [1, 65_535, 65_536, 65_537, 4 << 20, 64 << 20];
const SHARD_VECTORS: [(usize, &str); 8] = [
    (1, "2+1"),
    (65_535, "4+2"),
    (65_537, "2+1"),
    (1_000_000, "10+4"),
    (4 << 20, "2+1"),
    (4 << 20, "4+2"),
    (4 << 20, "8+3"),
    (4 << 20, "16+4"),
];
/// Sealed, these are two blocks, one leaf, one byte more, 2, 3 and 7 leaves, one group, and 7 groups.
const EDGES: [usize; 8] = [48, 944, 945, 1_968, 2_500, 7_000, 65_456, 400_000];

fn prove_evm(context: &Context) -> Result<()> {
    let node = needs::installed("programs.sh", "examples/ethereum/programs.txt")?.join("node");
    let packages = needs::installed("npm.sh", "examples/ethereum")?;
    let cluster = Cluster::start(&coded::options(3).metadata(1))?;
    let folder = cluster.scratch().join("ethereum");
    std::fs::create_dir(&folder)?;
    symlink(packages.join("node_modules"), folder.join("node_modules"))?;
    for source in ["../examples/ethereum", "ethereum"] {
        for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                std::fs::copy(entry.path(), folder.join(entry.file_name()))?;
            }
        }
    }
    std::fs::write(folder.join("shapes.json"), serde_json::to_vec(&shapes(context.seed)?)?)?;
    std::fs::write(folder.join("content"), content::bytes(context.seed, "content", 20 << 20))?;

    let dfsctl = cluster.command(["--version"]);
    let mut tests = Command::new(node);
    tests.arg("verifier.test.js").current_dir(&folder).stdin(Stdio::null());
    tests.envs(dfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))));
    tests.env("DFSCTL", dfsctl.get_program()).env("CLUSTER_DIR", cluster.data_dir()).env("TMPDIR", &folder);
    ensure!(tests.status()?.success(), "the tests of the contract have failed: see above");
    Ok(())
}

/// Leaf proofs for what no small cluster stores, such as a chunk of 64 MiB under the secret of the vectors.
fn shapes(seed: u64) -> Result<Vec<Value>> {
    let mut proofs = Vec::new();
    for length in VECTORS.into_iter().chain(EDGES) {
        let chunk = sealed(length)?;
        ensure!(EDGES.contains(&length) || FORMATS.contains(&hex(&chunk.id.0)), "{length} is no vector");
        proofs.extend(leaves(seed, &chunk.bytes, chunk.id)?);
    }
    for (length, code) in SHARD_VECTORS {
        let stripe = ShardSet::split(&sealed(length)?, code.parse()?)?;
        let mut lengths = BTreeSet::new();
        for shard in stripe.shards().iter().rev() {
            let bytes = shard.parts().collect::<Vec<_>>().concat();
            if lengths.insert(bytes.len()) {
                proofs.extend(leaves(seed, &bytes, shard.id())?);
            }
        }
    }
    Ok(proofs)
}

fn sealed(length: usize) -> Result<SealedChunk> {
    let mut plain = Vec::from_iter(0..251u8).repeat(length.div_ceil(251));
    plain.truncate(length);
    let realm_secret = Secret::new(std::array::from_fn(|index| index as u8));
    Ok(seal(&content_secret(&realm_secret, &plain_hash(&plain)), &plain)?)
}

/// The last leaf, whose path is the irregular one, and a random one before it.
fn leaves(seed: u64, bytes: &[u8], id: ChunkId) -> Result<Vec<Value>> {
    let last = (bytes.len() as u64 - 1) / LEAF_BYTES;
    let prefixed = |bytes: &[u8]| format!("0x{}", hex(bytes));
    let mut proofs = Vec::new();
    for index in BTreeSet::from([content::number(seed, &hex(&id.0), last.max(1)), last]) {
        let proof = LeafProof::from_chunk(bytes, &id, index * LEAF_BYTES)?;
        let siblings: Vec<_> = proof.siblings.iter().map(|sibling| prefixed(sibling)).collect();
        proofs.push(json!([prefixed(&id.0), bytes.len(), index, prefixed(&proof.leaf), siblings]));
    }
    Ok(proofs)
}
