//! A row of the comparison of S3 servers: one kind of request, at one size, from so many streams.

use std::str::FromStr;

use crate::format;

/// What `--row all` stands for.
const ALL: &str = "put-4k-16,put-64k-16,put-1m-16,put-16m-4,put-256m-1,put-4k-1,put-64k-1,\
                   get-4k-16,get-64k-16,get-1m-16,get-16m-4,get-256m-1,get-4k-1,get-64k-1,cold-64k-16,\
                   head-16,list-1500";
/// The size of the objects that heads and lists look at.
const LOOKED_AT_BYTES: u64 = 4 << 10;
const MAX_STREAMS: usize = 1024;
const MAX_KEYS: usize = 1_000_000;
/// S3's limit for one `PutObject`.
const MAX_OBJECT_BYTES: u64 = 5 << 30;
/// Gets and heads go round a working set of at most this size, which is the same for every server.
const WORKING_SET_BYTES: u64 = 128 << 20;
const WORKING_SET_OBJECTS: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operation {
    Put,
    Get,
    /// A get of an object that has never been read, and so is in no cache of a gateway.
    ColdGet,
    Head,
    /// All pages of a listing count as one request.
    List {
        keys: usize,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub name: String,
    pub operation: Operation,
    pub size: u64,
    pub streams: usize,
}

/// The value of one `--row`.
#[derive(Clone, Debug)]
pub(super) struct Rows(pub Vec<Row>);

impl FromStr for Rows {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = if text == "all" { ALL } else { text };
        names.split(',').map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl FromStr for Row {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let count = |text: &str, most: usize| {
            let count = text.parse().ok().filter(|count| (1..=most).contains(count));
            count.ok_or_else(|| format!("{name}: {text:?} is not a number from 1 to {most}"))
        };
        let size = |text: &str| match format::parse_size(text)? {
            size @ 1..=MAX_OBJECT_BYTES => Ok(size),
            _ => Err(format!("{name}: an object has 1 byte to 5G")),
        };
        let (operation, size, streams) = match name.split('-').collect::<Vec<_>>()[..] {
            ["put", bytes, streams] => (Operation::Put, size(bytes)?, streams),
            ["get", bytes, streams] => (Operation::Get, size(bytes)?, streams),
            ["cold", bytes, streams] => (Operation::ColdGet, size(bytes)?, streams),
            ["head", streams] => (Operation::Head, LOOKED_AT_BYTES, streams),
            ["list", keys] => (Operation::List { keys: count(keys, MAX_KEYS)? }, LOOKED_AT_BYTES, "1"),
            _ => {
                let forms = "put-SIZE-STREAMS, get-SIZE-STREAMS, cold-SIZE-STREAMS, head-STREAMS, list-KEYS";
                return Err(format!("write {forms} or all"));
            }
        };
        Ok(Self { name: name.to_owned(), operation, size, streams: count(streams, MAX_STREAMS)? })
    }
}

impl Row {
    /// How many objects must exist before the row is measured.
    pub fn working_set(&self) -> usize {
        match self.operation {
            Operation::Put | Operation::ColdGet => 0,
            Operation::Get | Operation::Head => {
                (WORKING_SET_BYTES / self.size).clamp(1, WORKING_SET_OBJECTS) as usize
            }
            Operation::List { keys } => keys,
        }
    }

    /// Rows with the same folder share their objects. A listing has its own, because it counts them.
    pub fn folder(&self) -> String {
        match self.operation {
            Operation::List { keys } => format!("list{keys}"),
            _ => self.size.to_string(),
        }
    }
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get | Self::ColdGet => "get",
            Self::Head => "head",
            Self::List { .. } => "list",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_operation_size_and_streams() {
        let Rows(all) = "all".parse().unwrap();
        assert_eq!(all.len(), 17);
        assert_eq!((all[3].operation, all[3].size, all[3].streams), (Operation::Put, 16 << 20, 4));
        assert_eq!([3, 7, 10, 11, 14, 16].map(|index| all[index].working_set()), [0, 256, 8, 1, 0, 1500]);
        for wrong in
            ["", "put", "put-4k", "put-0-1", "get-4k-0", "get-6g-1", "head-2000", "list-x", "head-1,"]
        {
            assert!(wrong.parse::<Rows>().is_err(), "{wrong}");
        }
    }
}
