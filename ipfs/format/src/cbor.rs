//! As much of CBOR as the headers of CAR files and the records of IPNS need.

use crate::limits::MAX_CBOR_DEPTH;

// The kinds of items.
pub(crate) const NUMBER: u8 = 0;
pub(crate) const BYTES: u8 = 2;
pub(crate) const TEXT: u8 = 3;
pub(crate) const LIST: u8 = 4;
pub(crate) const MAP: u8 = 5;
pub(crate) const TAG: u8 = 6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Item<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    Text(&'a [u8]),
    /// So many items follow.
    List(u64),
    /// So many pairs of items follow.
    Map(u64),
    /// It says what the next item means.
    Tag(u64),
    /// A negative number, a fraction, true, false or null.
    Other,
}

/// Takes an item from the front. What is in a list or a map stays, and so does what a tag belongs to.
pub fn take<'a>(bytes: &mut &'a [u8]) -> Option<Item<'a>> {
    let (kind, number) = take_head(bytes)?;
    Some(match kind {
        NUMBER => Item::Number(number),
        BYTES | TEXT => {
            let (content, rest) = bytes.split_at_checked(usize::try_from(number).ok()?)?;
            *bytes = rest;
            if kind == TEXT { Item::Text(content) } else { Item::Bytes(content) }
        }
        LIST => Item::List(number),
        MAP => Item::Map(number),
        TAG => Item::Tag(number),
        _ => Item::Other,
    })
}

/// Takes an item and everything in it. None: it is cut off, or too many lists are in each other.
pub fn take_whole<'a>(bytes: &mut &'a [u8]) -> Option<Item<'a>> {
    take_at_depth(bytes, 0)
}

fn take_at_depth<'a>(bytes: &mut &'a [u8], depth: u32) -> Option<Item<'a>> {
    let item = take(bytes)?;
    let inside = match item {
        Item::List(count) => count,
        Item::Map(pairs) => pairs.checked_mul(2)?,
        Item::Tag(_) => 1,
        _ => 0,
    };
    if inside > 0 && depth >= MAX_CBOR_DEPTH {
        return None;
    }
    for _ in 0..inside {
        take_at_depth(bytes, depth + 1)?;
    }
    Some(item)
}

/// Takes the beginning of an item: its kind, and a number that is the value itself or its length.
fn take_head(bytes: &mut &[u8]) -> Option<(u8, u64)> {
    let (first, rest) = bytes.split_first()?;
    let length = match first & 31 {
        small @ 0..24 => {
            *bytes = rest;
            return Some((first >> 5, u64::from(small)));
        }
        long @ 24..28 => 1 << (long - 24),
        // Items whose length is not known yet. The formats that we read forbid them.
        _ => return None,
    };
    let (number, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some((first >> 5, number.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte))))
}

/// Writes the beginning of an item. The number has at most 32 bits.
pub(crate) fn put_head(out: &mut Vec<u8>, kind: u8, number: u64) {
    let kind = kind << 5;
    match number {
        0..24 => out.push(kind | (number as u8)),
        24..0x100 => out.extend([kind | 24, number as u8]),
        _ => {
            out.push(kind | 26);
            out.extend((number as u32).to_be_bytes());
        }
    }
}

pub(crate) fn put_text(out: &mut Vec<u8>, text: &str) {
    put_head(out, TEXT, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_is_taken_with_all_that_is_in_it() {
        // [[1, null], {"a": -1}], and then 7.
        let mut bytes = &[0x82, 0x82, 1, 0xf6, 0xa1, 0x61, b'a', 0x20, 7][..];
        assert_eq!(take_whole(&mut bytes), Some(Item::List(2)));
        assert_eq!(take(&mut bytes), Some(Item::Number(7)));
        assert_eq!(take(&mut bytes), None);
    }

    #[test]
    fn lists_in_lists_have_a_bound() {
        let lists = |count: u32| [vec![0x81_u8; count as usize], vec![7]].concat();
        assert_eq!(take_whole(&mut &lists(MAX_CBOR_DEPTH)[..]), Some(Item::List(1)));
        assert_eq!(take_whole(&mut &lists(MAX_CBOR_DEPTH + 1)[..]), None);
    }
}
