//! The cursor of a search or a list, sealed with the key of the bucket. Both can stop at a deleted file, whose name their caller may
//! not know.

use dfs_types::{Entropy, Secret};

use crate::aead::{expand, open_message, seal_message};
use crate::keys::Kek;

const SALT_BYTES: usize = 16;
/// The length of a cursor does not give away that of a name.
const PADDED_TO: usize = 128;

/// The result opens only with the same prefix. `cursor` must not begin with a space.
pub fn seal_cursor(kek: &Kek, prefix: &str, cursor: &str, entropy: &dyn Entropy) -> Vec<u8> {
    let padded = " ".repeat(cursor.len().next_multiple_of(PADDED_TO) - cursor.len()) + cursor;
    let mut salt = [0; SALT_BYTES];
    entropy.fill(&mut salt);
    let mut sealed = salt.to_vec();
    sealed.extend(seal_message(&key(kek, &salt), prefix.as_bytes(), padded.as_bytes(), entropy));
    sealed
}

/// None: it was changed, or is of another bucket or prefix.
pub fn open_cursor(kek: &Kek, prefix: &str, sealed: &[u8]) -> Option<String> {
    let (salt, message) = sealed.split_first_chunk::<SALT_BYTES>()?;
    let padded = open_message(&key(kek, salt), prefix.as_bytes(), message)?;
    Some(std::str::from_utf8(&padded).ok()?.trim_start_matches(' ').to_owned())
}

fn key(kek: &Kek, salt: &[u8; SALT_BYTES]) -> Secret<32> {
    expand(&kek.secret, &[b"dfs bucket v1 cursor\0", salt])
}

#[cfg(test)]
mod tests {
    use dfs_types::OsEntropy;

    use super::*;

    #[test]
    fn a_cursor_hides_its_name_and_opens_only_for_its_bucket_and_prefix() {
        let kek = |byte| Kek { generation: 1, secret: Secret::new([byte; 32]) };
        let sealed = seal_cursor(&kek(1), "a/", ":a/dismissal ", &OsEntropy);
        assert!(!sealed.windows(9).any(|bytes| bytes == b"dismissal"));
        assert_eq!(sealed.len(), seal_cursor(&kek(1), "a/", ":a/b", &OsEntropy).len());
        assert_eq!(open_cursor(&kek(1), "a/", &sealed).as_deref(), Some(":a/dismissal "));
        assert_eq!(open_cursor(&kek(2), "a/", &sealed), None);
        assert_eq!(open_cursor(&kek(1), "a/d", &sealed), None);
        assert_eq!(open_cursor(&kek(1), "a/", &sealed[..20]), None);
    }
}
