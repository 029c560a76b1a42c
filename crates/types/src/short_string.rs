//! Text that is cloned often and is mostly short, such as the name of a node or a bucket. It is as large as a `String`, and a
//! clone never allocates. It compares, hashes and prints as a `str` does.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

const INLINE_BYTES: usize = 22;

#[derive(Clone)]
pub(crate) enum ShortString {
    Inline { length: u8, bytes: [u8; INLINE_BYTES] },
    Shared(Arc<str>),
}

const _: () = assert!(size_of::<ShortString>() <= 24);

impl ShortString {
    pub fn new(text: &str) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        let Some(used) = bytes.get_mut(..text.len()) else { return Self::Shared(text.into()) };
        used.copy_from_slice(text.as_bytes());
        Self::Inline { length: text.len() as u8, bytes }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Inline { .. } => std::str::from_utf8(self.as_bytes()).expect("it is the copy of a str"),
            Self::Shared(text) => text,
        }
    }

    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Self::Shared(text) => text.as_bytes(),
        }
    }
}

impl PartialEq for ShortString {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for ShortString {}

impl PartialOrd for ShortString {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ShortString {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for ShortString {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Debug for ShortString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};

    use super::*;

    #[test]
    fn it_behaves_as_a_str_on_both_sides_of_the_inline_limit() {
        let lengths = [0, 1, INLINE_BYTES - 1, INLINE_BYTES, INLINE_BYTES + 1, 63];
        let texts: Vec<String> = lengths
            .iter()
            .flat_map(|length| ["a", "b", "\0", "é"].map(|letter| letter.repeat(*length)))
            .collect();
        let hasher = RandomState::new();
        for text in &texts {
            let short = ShortString::new(text);
            assert_eq!((short.as_str(), format!("{short:?}")), (text.as_str(), format!("{text:?}")));
            assert_eq!(hasher.hash_one(&short), hasher.hash_one(text));
            for other in &texts {
                assert_eq!(short.cmp(&ShortString::new(other)), text.cmp(other));
                assert_eq!(short == ShortString::new(other), text == other);
            }
        }
    }
}
