//! The bytes of a key while it is built. Nearly all keys are short, and most are only looked up, so they stay on the stack.

use std::ops::Deref;

use super::{Part, Row};

/// Only keys with a long path have more.
const INLINE_BYTES: usize = 128;

/// What the parts of a key are written to.
pub trait KeySink {
    fn extend_from_slice(&mut self, bytes: &[u8]);

    fn push(&mut self, byte: u8) {
        self.extend_from_slice(&[byte]);
    }
}

impl KeySink for Vec<u8> {
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.extend(bytes);
    }
}

pub struct KeyBytes {
    inline: [u8; INLINE_BYTES],
    length: usize,
    /// All bytes, if they do not fit inline.
    spilled: Vec<u8>,
}

impl KeyBytes {
    /// The key of a row of `R`, or what such keys begin with.
    pub fn of<R: Row>(parts: &impl Part) -> Self {
        let mut key = Self { inline: [0; INLINE_BYTES], length: 0, spilled: Vec::new() };
        key.push(R::KIND as u8);
        parts.write(&mut key);
        key
    }
}

impl KeySink for KeyBytes {
    #[inline]
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        let length = self.length + bytes.len();
        if length <= INLINE_BYTES {
            self.inline[self.length..length].copy_from_slice(bytes);
        } else if self.length <= INLINE_BYTES {
            self.spilled = [&self.inline[..self.length], bytes].concat();
        } else {
            self.spilled.extend_from_slice(bytes);
        }
        self.length = length;
    }
}

impl Deref for KeyBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.inline.get(..self.length).unwrap_or(self.spilled.as_slice())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::nodes::Nodes;
    use crate::rows::{Kind, Raw};

    #[test]
    fn a_key_has_the_same_bytes_inline_and_spilled() {
        for length in 0..2 * INLINE_BYTES {
            let text: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let key = KeyBytes::of::<Nodes>(&(Raw(text.clone()), 7u8, [8u8, 9]));
            assert_eq!(key.to_vec(), [&[Kind::Node as u8][..], &text, &[7, 8, 9]].concat());
        }
    }
}
