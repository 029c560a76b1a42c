//! As much of Solidity's ABI encoding as the two calls of the verifier need.

use sha3::{Digest as _, Keccak256};

pub(super) type Word = [u8; 32];

pub(super) enum AbiValue {
    Static(Word),
    /// Encoded already. It stands behind the static values of its tuple, and its offset among them.
    Dynamic(Vec<u8>),
}

impl AbiValue {
    pub fn uint(number: u64) -> Self {
        Self::Static(word(number))
    }

    pub fn bytes(bytes: &[u8]) -> Self {
        let mut encoded = [&word(bytes.len() as u64)[..], bytes].concat();
        encoded.resize(encoded.len().next_multiple_of(32), 0);
        Self::Dynamic(encoded)
    }

    pub fn array(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements: Vec<Self> = elements.into_iter().collect();
        Self::Dynamic([word(elements.len() as u64).to_vec(), tuple(&elements)].concat())
    }
}

pub(super) fn tuple(values: &[AbiValue]) -> Vec<u8> {
    let (mut head, mut tail) = (Vec::new(), Vec::new());
    for value in values {
        match value {
            AbiValue::Static(value) => head.extend_from_slice(value),
            AbiValue::Dynamic(encoded) => {
                head.extend(word((32 * values.len() + tail.len()) as u64));
                tail.extend_from_slice(encoded);
            }
        }
    }
    [head, tail].concat()
}

pub(super) fn calldata(signature: &str, arguments: &[AbiValue]) -> Vec<u8> {
    [Keccak256::digest(signature)[..4].to_vec(), tuple(arguments)].concat()
}

pub(super) fn word(number: u64) -> Word {
    let mut word = [0; 32];
    word[24..].copy_from_slice(&number.to_be_bytes());
    word
}

/// `keccak256(abi.encode(words))`.
pub(super) fn keccak(words: &[Word]) -> Word {
    Keccak256::digest(words.as_flattened()).into()
}
