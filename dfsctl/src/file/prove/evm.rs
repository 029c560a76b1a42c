//! `dfsctl prove --evm`: the calldata for examples/ethereum/PossessionVerifier.sol.

use chunk_format::leaf::LEAF_BYTES;
use dfs_client::{DfsError, ErrorCode, FileRef, LeafProver, Progress};
use dfs_types::ids::{from_hex, hex};
use serde_json::json;

use super::abi::{AbiValue, Word, calldata, keccak, tuple, word};
use super::commitment::Commitment;
use super::{FOR_DIRECTORY, ProveArgs};
use crate::file::address::Address;
use crate::file::not_found::explained;
use crate::progress::Bar;
use crate::{CliError, Context, blocking};

const REGISTER: &str = "register(bytes32,uint64,uint32,uint32)";
const ANSWER: &str = "answer(uint256,uint256,(bytes32,uint64,uint64,bytes32[],bytes,bytes32[])[])";
/// As in the contract.
const MAX_SAMPLES: u64 = 32;
const DEFAULT_SAMPLES: u64 = 20;
/// A day, at 12 s a block.
const DEFAULT_PERIOD_BLOCKS: u64 = 7200;

pub(super) async fn run(
    args: &ProveArgs,
    address: &Address,
    file: FileRef,
    context: &Context,
) -> Result<(), CliError> {
    let challenge = args.challenge.as_deref().map(Challenge::parse).transpose()?;
    let samples =
        challenge.map(|round| round.samples).or(args.samples.map(u64::from)).unwrap_or(DEFAULT_SAMPLES);
    if samples > MAX_SAMPLES {
        return Err(CliError::usage(format!(
            "with --evm, --samples is at most {MAX_SAMPLES}: a round must fit into one transaction"
        )));
    }
    let (client, progress) = (context.client().await?, Progress::new());
    let bar = Bar::follow(context.output, &progress, None);
    let prover =
        explained(&client, address, client.leaf_prover(file, &progress).await, FOR_DIRECTORY).await?;
    let (commitment, prover) = blocking(move || (Commitment::of(prover.chunks()), prover)).await?;
    drop(bar);
    let version = prover.info().version;
    let (function, data) = match challenge {
        Some(challenge) => ("answer", answer(&challenge, &prover, &commitment, context).await?),
        None => {
            let period = args.period.map_or(DEFAULT_PERIOD_BLOCKS, u64::from);
            context.output.note(format!(
                "This registers version {version}: keep it. Each answer makes up to {samples} KiB of its encrypted bytes \
                 public, for ever."
            ));
            let arguments = [commitment.root, word(prover.sealed_size()), word(samples), word(period)];
            ("register", calldata(REGISTER, &arguments.map(AbiValue::Static)))
        }
    };
    let data = format!("0x{}", hex(&data));
    let value = json!({
        "path": address.to_string(),
        "version": version,
        "root": format!("0x{}", hex(&commitment.root)),
        "sealed_size": prover.sealed_size(),
        "samples": samples,
        "function": function,
        "calldata": data,
    });
    context.output.result(&value, || data)
}

async fn answer(
    challenge: &Challenge,
    prover: &LeafProver,
    commitment: &Commitment,
    context: &Context,
) -> Result<Vec<u8>, CliError> {
    if challenge.root != commitment.root {
        let message =
            format!("the challenge is for other content than version {} of this file", prover.info().version);
        return Err(CliError::from(DfsError::new(ErrorCode::FailedPrecondition, message)).with_hint(
            "name the registered version with --version; `dfsctl stat --versions` lists those that are kept",
        ));
    }
    let progress = Progress::with_total(challenge.samples * LEAF_BYTES);
    let _bar = Bar::follow(context.output, &progress, None);
    let mut samples = Vec::new();
    for number in 0..challenge.samples {
        let (index, proof) = prover.prove(challenge.offset(number, prover.sealed_size())).await?;
        let chunk = prover.chunks()[index];
        samples.push(AbiValue::Dynamic(tuple(&[
            AbiValue::Static(chunk.id.0),
            AbiValue::uint(chunk.length),
            AbiValue::uint(chunk.offset),
            AbiValue::array(commitment.path(index).map(AbiValue::Static)),
            AbiValue::bytes(&proof.leaf),
            AbiValue::array(proof.siblings.into_iter().map(AbiValue::Static)),
        ])));
        progress.add_done(LEAF_BYTES);
    }
    Ok(calldata(
        ANSWER,
        &[AbiValue::Static(challenge.id), AbiValue::Static(challenge.round), AbiValue::array(samples)],
    ))
}

/// The contract's struct of this name.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Challenge {
    id: Word,
    round: Word,
    root: Word,
    samples: u64,
    seed: Word,
}

impl Challenge {
    /// Also as it is pasted from JSON, or from a terminal that has wrapped it.
    fn parse(text: &str) -> Result<Self, CliError> {
        let invalid = || {
            CliError::usage("--challenge is not a challenge of the contract").with_hint(
                "give the undecoded result of calling `challenge(id)`: 0x and 320 hexadecimal digits",
            )
        };
        let text = text.split_whitespace().collect::<String>().to_ascii_lowercase();
        let digits = text.trim_matches(['"', '\'', '\u{feff}']).trim_start_matches("0x");
        let bytes = from_hex::<160>(digits).ok_or_else(invalid)?;
        let &[id, round, root, samples, seed] = bytes.as_chunks::<32>().0 else { return Err(invalid()) };
        let samples = (1..=MAX_SAMPLES).find(|count| word(*count) == samples).ok_or_else(invalid)?;
        Ok(Self { id, round, root, samples, seed })
    }

    /// The sealed byte that a sample is about: `uint256(keccak256(abi.encode(seed, number))) % size`.
    fn offset(&self, number: u64, size: u64) -> u64 {
        let drawn = keccak(&[self.seed, word(number)]);
        drawn.iter().fold(0u128, |rest, byte| (rest * 256 + u128::from(*byte)) % u128::from(size)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_is_read_as_people_paste_it() {
        let with = |samples| hex([word(0), word(7), [0xab; 32], word(samples), [0xcd; 32]].as_flattened());
        let expected =
            Challenge { id: word(0), round: word(7), root: [0xab; 32], samples: 20, seed: [0xcd; 32] };
        let plain = with(20);
        let wrapped = format!("0x{}\n  {}", &plain[..80], &plain[80..]);
        for text in [&plain, &wrapped, &wrapped.to_uppercase(), &format!("\u{feff}\"0x{plain}\"\r\n")] {
            assert_eq!(Challenge::parse(text).unwrap(), expected, "{text}");
        }
        for text in ["", "0x", &plain[2..], &with(0), &with(33), &"é".repeat(160)] {
            assert_eq!(Challenge::parse(text).unwrap_err().code, "usage", "{text}");
        }
    }
}
