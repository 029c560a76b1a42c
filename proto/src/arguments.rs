//! The arguments of a request in a canonical encoding, which is the same for all tries of one change.

use std::collections::{BTreeMap, HashMap};

use prost::Message;

use crate::v1;

/// `build.rs` implements this for every request.
pub trait Arguments {
    /// The request's mutation, and all its other fields except the passwords of users. None if it has no mutation.
    fn arguments(&self) -> Option<(v1::Mutation, Vec<u8>)> {
        None
    }
}

/// An encoded message and its maps, each piece behind its length. The maps are sorted, because a `HashMap` has another order
/// each time it is decoded. Empty ones are left out, as in protobuf, so a new field does not change older requests.
fn canonical(message: &impl Message, maps: &[(u32, HashMap<String, String>)]) -> Vec<u8> {
    let length = message.encoded_len();
    let mut encoded = Vec::with_capacity(8 + length);
    encoded.extend_from_slice(&(length as u64).to_be_bytes());
    message.encode(&mut encoded).expect("the buffer grows");
    add_maps(&mut encoded, maps);
    encoded
}

fn add_maps(encoded: &mut Vec<u8>, maps: &[(u32, HashMap<String, String>)]) {
    let mut add = |piece: &[u8]| {
        encoded.extend_from_slice(&(piece.len() as u64).to_be_bytes());
        encoded.extend_from_slice(piece);
    };
    for (field, map) in maps {
        for (name, value) in map.iter().collect::<BTreeMap<_, _>>() {
            add(&field.to_be_bytes());
            add(name.as_bytes());
            add(value.as_bytes());
        }
    }
}

include!(concat!(env!("OUT_DIR"), "/arguments.rs"));
