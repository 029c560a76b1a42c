//! The tags of a version or of a bucket, sealed with the key of the bucket. Users can write anything into them, so they are
//! content.

use dfs_types::{Entropy, Secret, Tags};
use zeroize::Zeroizing;

use crate::aead::{expand, open_message, seal_message};
use crate::error::FormatError;
use crate::keys::Kek;
use crate::wire::Reader;

const TAGS_VERSION: u8 = 1;
const SALT_BYTES: usize = 16;

/// Seals tags. There is nothing to seal of no tags, so they are no bytes.
///
/// # Errors
/// `TagsTooLong` for a text that no tag can have.
pub fn seal_tags(kek: &Kek, tags: &Tags, entropy: &dyn Entropy) -> Result<Vec<u8>, FormatError> {
    if tags.is_empty() {
        return Ok(Vec::new());
    }
    let length: usize = tags.iter().map(|(name, value)| name.len() + value.len() + 4).sum();
    let mut plain = Zeroizing::new(Vec::with_capacity(1 + length));
    plain.push(TAGS_VERSION);
    for text in tags.iter().flat_map(|(name, value)| [name, value]) {
        let length = u16::try_from(text.len()).map_err(|_| FormatError::TagsTooLong)?;
        plain.extend_from_slice(&length.to_be_bytes());
        plain.extend_from_slice(text.as_bytes());
    }
    let mut salt = [0; SALT_BYTES];
    entropy.fill(&mut salt);
    let mut sealed = salt.to_vec();
    sealed.extend(seal_message(&key(kek, &salt), &[], &plain, entropy));
    Ok(sealed)
}

/// Opens what [`seal_tags`] has made.
pub fn open_tags(kek: &Kek, sealed: &[u8]) -> Result<Tags, FormatError> {
    if sealed.is_empty() {
        return Ok(Tags::new());
    }
    let (salt, message) = sealed.split_first_chunk::<SALT_BYTES>().ok_or(FormatError::TagsForged)?;
    let plain = open_message(&key(kek, salt), &[], message).ok_or(FormatError::TagsForged)?;
    read(&plain).ok_or(FormatError::TagsMalformed)
}

/// Each message has a key of its own, because a bucket can have any number of them.
fn key(kek: &Kek, salt: &[u8; SALT_BYTES]) -> Secret<32> {
    expand(&kek.secret, &[b"dfs bucket v1 tags\0", salt])
}

fn read(plain: &[u8]) -> Option<Tags> {
    let mut reader = Reader(plain);
    if reader.u8()? != TAGS_VERSION {
        return None;
    }
    let mut tags = Tags::new();
    while !reader.is_empty() {
        let (name, value) = (text(&mut reader)?, text(&mut reader)?);
        if tags.last_key_value().is_some_and(|(last, _)| *last >= name) {
            return None;
        }
        tags.insert(name, value);
    }
    Some(tags)
}

fn text(reader: &mut Reader<'_>) -> Option<String> {
    let length = reader.u16()?;
    std::str::from_utf8(reader.bytes(length.into())?).ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vectors::{Counting, run};
    use dfs_types::OsEntropy;
    use dfs_types::ids::hex;

    fn tags(all: &[(&str, &str)]) -> Tags {
        all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    /// The vector of docs/reference/formats.md, which another implementation has computed.
    #[test]
    fn the_format_stays_as_it_is() {
        let kek = Kek { generation: 1, secret: run(0x20) };
        let tags = tags(&[("colour", "red"), ("empty", "")]);
        let sealed = seal_tags(&kek, &tags, &Counting).unwrap();
        assert_eq!(
            hex(&sealed),
            "000102030405060708090a0b0c0d0e0f000102030405060708090a0b3d91cb13597980fdc1a81f2818805768c52ef411\
             57ff54061d11423e7d722b43343cde374aff9b"
        );
        assert!(open_tags(&kek, &sealed) == Ok(tags));
    }

    #[test]
    fn tags_open_under_their_key_alone_and_only_unchanged() {
        let kek = |byte| Kek { generation: 1, secret: Secret::new([byte; 32]) };
        let tags = tags(&[("a", "1"), ("ä b", "")]);
        let sealed = seal_tags(&kek(1), &tags, &OsEntropy).unwrap();
        assert!(seal_tags(&kek(1), &tags, &OsEntropy).unwrap() != sealed, "equal tags do not show");
        assert_eq!(open_tags(&kek(2), &sealed), Err(FormatError::TagsForged));
        for place in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[place] ^= 1;
            assert_eq!(open_tags(&kek(1), &changed), Err(FormatError::TagsForged), "byte {place}");
        }
        assert_eq!(open_tags(&kek(1), &sealed[..5]), Err(FormatError::TagsForged));
        assert_eq!(open_tags(&kek(1), &[]), Ok(Tags::new()));
        assert!(seal_tags(&kek(1), &Tags::new(), &OsEntropy).unwrap().is_empty());
    }

    #[test]
    fn what_is_not_a_list_of_tags_is_refused() {
        let wrong: [&[u8]; 6] =
            [&[], &[2], &[1, 0], &[1, 0, 1, b'a'], &[1, 0, 1, b'a', 0, 1], &[1, 0, 1, 0xff, 0, 0]];
        for bad in wrong {
            assert_eq!(read(bad), None, "{bad:?}");
        }
        let twice = [1, 0, 1, b'a', 0, 0, 0, 1, b'a', 0, 0];
        assert_eq!((read(&twice), read(&twice[..6])), (None, Some(tags(&[("a", "")]))));
    }
}
