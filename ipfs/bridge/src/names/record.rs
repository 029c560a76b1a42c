//! A record of IPNS: the owner of a key signs where the name of this key leads. The signed part is a map in CBOR.

use chrono::DateTime;
use ipfs_format::cbor::{self, Item};
use ipfs_format::protobuf::{Fields, Value};
use libp2p::PeerId;
use libp2p::identity::PublicKey;

/// The longest record that the specification allows.
const MAX_RECORD_BYTES: usize = 10 * 1024;
/// Before the name in the key of the DHT.
const PREFIX: &[u8] = b"/ipns/";
/// Before what is signed.
const SIGNED: &[u8] = b"ipns-signature:";
/// The hash of a short key is the key itself.
const IDENTITY: u64 = 0;
/// The record ends at a time. There is no other kind.
const UNTIL: u64 = 0;

/// Where a name leads. Later records are greater.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NameRecord {
    pub sequence: u64,
    /// It counts no more from then on, in milliseconds since 1970.
    pub ends_unix_ms: i64,
    /// `/ipfs/CID/PATH`, or another name.
    pub value: String,
}

/// The key under which the DHT has the records of a name.
pub fn key_of_name(name: &PeerId) -> Vec<u8> {
    [PREFIX, &name.to_bytes()].concat()
}

pub fn name_of_key(key: &[u8]) -> Option<PeerId> {
    PeerId::from_bytes(key.strip_prefix(PREFIX)?).ok()
}

impl NameRecord {
    /// Reads a record, and checks that the owner of the name has signed it. It may have ended.
    pub fn check(name: &PeerId, record: &[u8]) -> Option<Self> {
        if record.len() > MAX_RECORD_BYTES {
            return None;
        }
        let (mut key, mut signature, mut data) = (None, None, None);
        for field in Fields(record) {
            match field.ok()? {
                (7, Value::Bytes(bytes)) => key = Some(bytes),
                (8, Value::Bytes(bytes)) => signature = Some(bytes),
                (9, Value::Bytes(bytes)) => data = Some(bytes),
                // The other fields say the same once more, for old readers.
                _ => {}
            }
        }
        let (signature, data) = (signature?, data?);
        let hash = name.as_ref();
        let key = match hash.code() {
            IDENTITY => PublicKey::try_decode_protobuf(hash.digest()).ok()?,
            _ => PublicKey::try_decode_protobuf(key?).ok()?,
        };
        if key.to_peer_id() != *name || !key.verify(&[SIGNED, data].concat(), signature) {
            return None;
        }
        Self::read(data)
    }

    fn read(mut data: &[u8]) -> Option<Self> {
        let (mut sequence, mut ends, mut value, mut kind) = (None, None, None, UNTIL);
        let Item::Map(entries) = cbor::take(&mut data)? else { return None };
        for _ in 0..entries {
            let Item::Text(name) = cbor::take(&mut data)? else { return None };
            match (name, cbor::take_whole(&mut data)?) {
                (b"Sequence", Item::Number(number)) => sequence = Some(number),
                (b"ValidityType", Item::Number(number)) => kind = number,
                (b"Validity", Item::Bytes(text)) => ends = std::str::from_utf8(text).ok(),
                (b"Value", Item::Bytes(text)) => value = std::str::from_utf8(text).ok(),
                _ => {}
            }
        }
        let ends_unix_ms = DateTime::parse_from_rfc3339(ends?).ok()?.timestamp_millis();
        (kind == UNTIL).then_some(Self { sequence: sequence?, ends_unix_ms, value: value?.to_owned() })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use ipfs_format::protobuf::put_bytes;
    use libp2p::identity::Keypair;

    use super::*;

    // In CBOR, a text and bytes whose length has one byte begin with these.
    const TEXT: u8 = 0x78;
    const BYTES: u8 = 0x58;

    fn text(out: &mut Vec<u8>, kind: u8, text: &str) {
        out.extend([kind, text.len() as u8]);
        out.extend(text.as_bytes());
    }

    /// A record as other programs make it.
    pub fn signed(keys: &Keypair, sequence: u8, ends: &str, value: &str) -> Vec<u8> {
        // A map with six entries.
        let mut data = vec![0xa6];
        for (name, content) in [("Value", value), ("Validity", ends)] {
            text(&mut data, TEXT, name);
            text(&mut data, BYTES, content);
        }
        for (name, number) in [("Sequence", sequence), ("ValidityType", 0)] {
            text(&mut data, TEXT, name);
            data.extend([24, number]);
        }
        text(&mut data, TEXT, "TTL");
        data.extend([0x1b, 0, 0, 0, 0x34, 0x63, 0x0b, 0x8a, 0]);
        text(&mut data, TEXT, "_own");
        // [[1, null], {"a": -1}]
        data.extend([0x82, 0x82, 1, 0xf6, 0xa1, 0x61, b'a', 0x20]);
        let signature = keys.sign(&[SIGNED, &data].concat()).unwrap();
        let mut record = Vec::new();
        put_bytes(&mut record, 1, b"/ipfs/another");
        put_bytes(&mut record, 8, &signature);
        put_bytes(&mut record, 9, &data);
        record
    }

    const LATER: &str = "2030-01-02T03:04:05.123456789Z";

    #[test]
    fn what_the_owner_has_signed_counts() {
        let keys = Keypair::generate_ed25519();
        let name = keys.public().to_peer_id();
        let record = signed(&keys, 7, LATER, "/ipfs/x/y");
        let read = NameRecord::check(&name, &record).unwrap();
        let ends_unix_ms = 1_893_553_445_123;
        assert_eq!(read, NameRecord { sequence: 7, ends_unix_ms, value: "/ipfs/x/y".into() });
        let newer = NameRecord::check(&name, &signed(&keys, 8, "2029-01-02T03:04:05Z", "/ipfs/a")).unwrap();
        assert!(newer > read);
        assert_eq!(name_of_key(&key_of_name(&name)), Some(name));

        assert_eq!(NameRecord::check(&PeerId::random(), &record), None);
        let other = Keypair::generate_ed25519().public().to_peer_id();
        assert_eq!(NameRecord::check(&other, &record), None);
        for place in 0..record.len() {
            let mut changed = record.clone();
            changed[place] ^= 1;
            let read_again = NameRecord::check(&name, &changed);
            assert!(read_again.is_none_or(|again| again == read), "the byte {place} was not signed");
        }
    }

    #[test]
    fn no_map_stops_the_reader() {
        for data in
            [&[][..], &[0xa1], &[0xbf], &[0xbb, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], &[0xa1; 99]]
        {
            assert_eq!(NameRecord::read(data), None);
        }
        let mut deep = vec![0xa1, 0x61, b'a'];
        deep.extend([0x81; 5000]);
        assert_eq!(NameRecord::read(&deep), None);
    }
}
