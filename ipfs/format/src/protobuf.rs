//! As much of protobuf as blocks and the messages of other peers need. A generated encoder would write fields in the order of
//! their numbers, and blocks have theirs in another order. A generated decoder would make a list of everything that is in a
//! message, and that can take fifty times the memory of the message.

use crate::FormatError;

const DAMAGED: FormatError = FormatError::Damaged("its fields cannot be read");

const NUMBER: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const BYTES: u64 = 2;
const FOUR_BYTES: u64 = 5;

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// How many bytes `put_varint` writes.
pub fn varint_bytes(value: u64) -> u64 {
    u64::from((64 - (value | 1).leading_zeros()).div_ceil(7))
}

/// Takes a number from the front. None: the bytes end before it does, or it has more than 64 bits.
pub fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for (at, byte) in bytes.iter().enumerate().take(10) {
        if at == 9 && *byte > 1 {
            return None;
        }
        value |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            *bytes = &bytes[at + 1..];
            return Some(value);
        }
    }
    None
}

pub fn put_number(out: &mut Vec<u8>, field: u64, value: u64) {
    put_varint(out, (field << 3) | NUMBER);
    put_varint(out, value);
}

/// What stands before the bytes of a field.
pub fn put_length(out: &mut Vec<u8>, field: u64, length: u64) {
    put_varint(out, (field << 3) | BYTES);
    put_varint(out, length);
}

pub fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_length(out, field, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    /// 4 or 8 bytes, which no field that we know has.
    Fixed,
}

/// The fields of a message one after the other, those that nobody knows included.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self) -> Option<(u64, Value<'a>)> {
        let key = take_varint(&mut self.0)?;
        let value = match key & 7 {
            NUMBER => Value::Number(take_varint(&mut self.0)?),
            BYTES => {
                let length = take_varint(&mut self.0)?;
                Value::Bytes(self.skip(length)?)
            }
            FOUR_BYTES => self.skip(4).map(|_| Value::Fixed)?,
            EIGHT_BYTES => self.skip(8).map(|_| Value::Fixed)?,
            _ => return None,
        };
        Some((key >> 3, value))
    }

    fn skip(&mut self, length: u64) -> Option<&'a [u8]> {
        let (value, rest) = self.0.split_at_checked(usize::try_from(length).ok()?)?;
        self.0 = rest;
        Some(value)
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, Value<'a>), FormatError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.take();
        if field.is_none() {
            self.0 = &[];
        }
        Some(field.ok_or(DAMAGED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back_and_have_the_length_that_was_said() {
        for value in (0..64).flat_map(|bit| [(1 << bit) - 1, 1 << bit]).chain([u64::MAX]) {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            assert_eq!(bytes.len() as u64, varint_bytes(value));
            let mut rest = &bytes[..];
            assert_eq!(take_varint(&mut rest), Some(value));
            assert!(rest.is_empty());
            assert_eq!(take_varint(&mut &bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(take_varint(&mut &[0xff; 11][..]), None);
        assert_eq!(take_varint(&mut &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2][..]), None);
    }

    #[test]
    fn unknown_fields_are_passed_over_and_broken_ones_end_the_message() {
        let mut bytes = Vec::new();
        put_number(&mut bytes, 1, 300);
        bytes.extend_from_slice(&[(9 << 3) | 5, 1, 2, 3, 4, (8 << 3) | 1, 1, 2, 3, 4, 5, 6, 7, 8]);
        put_bytes(&mut bytes, 2, b"abc");
        let fields: Vec<_> = Fields(&bytes).map(Result::unwrap).collect();
        assert_eq!(
            fields,
            [(1, Value::Number(300)), (9, Value::Fixed), (8, Value::Fixed), (2, Value::Bytes(b"abc"))]
        );
        // A length that lies behind the end, the old groups, and a key that is cut off.
        for broken in [&[(2 << 3) | 2, 200, 1, 0][..], &[(1 << 3) | 3, 0], &[0x80]] {
            assert_eq!(Fields(broken).collect::<Vec<_>>(), [Err(DAMAGED)]);
        }
    }
}
