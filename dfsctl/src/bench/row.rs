//! A row of the comparison of S3 servers: one kind of request, at one size, from so many streams.

use std::str::FromStr;

use super::pace::Pace;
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
    /// The cycle of [`super::mix`].
    Mix,
}

/// Clients that send the row's request beside its streams. Only their failures are counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bystanders {
    pub clients: usize,
    pub pace: Pace,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub name: String,
    pub operation: Operation,
    pub size: u64,
    pub streams: usize,
    pub bystanders: Option<Bystanders>,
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
        let mut words: Vec<_> = name.split('-').collect();
        let mut bystanders = None;
        let beside = match words[..] {
            ["put" | "get", _, _, last] if last.starts_with("slow") => Some((Pace::Slow, &last[4..])),
            ["get", _, _, last] => last.strip_prefix("paused").map(|clients| (Pace::Paused, clients)),
            _ => None,
        };
        if let Some((pace, clients)) = beside {
            bystanders = Some(Bystanders { clients: count(clients, MAX_STREAMS)?, pace });
            words.pop();
        }
        let (operation, size, streams) = match words[..] {
            ["mix", bytes, streams] => (Operation::Mix, size(bytes)?, streams),
            ["put", bytes, streams] => (Operation::Put, size(bytes)?, streams),
            ["get", bytes, streams] => (Operation::Get, size(bytes)?, streams),
            ["cold", bytes, streams] => (Operation::ColdGet, size(bytes)?, streams),
            ["head", streams] => (Operation::Head, LOOKED_AT_BYTES, streams),
            ["list", keys] => (Operation::List { keys: count(keys, MAX_KEYS)? }, LOOKED_AT_BYTES, "1"),
            _ => {
                return Err("write put-SIZE-STREAMS, get-SIZE-STREAMS, cold-SIZE-STREAMS, mix-SIZE-STREAMS, \
                            head-STREAMS, list-KEYS or all. A put may end in -slowN, and a get in -slowN or -pausedN"
                    .to_owned());
            }
        };
        Ok(Self { name: name.to_owned(), operation, size, streams: count(streams, MAX_STREAMS)?, bystanders })
    }
}

impl Row {
    /// The puts that make objects for this row to read.
    pub fn fill(&self, streams: usize) -> Self {
        Self { operation: Operation::Put, streams, bystanders: None, ..self.clone() }
    }

    /// Its streams and its bystanders.
    pub fn clients(&self) -> usize {
        self.streams + self.bystanders.map_or(0, |bystanders| bystanders.clients)
    }

    /// What one request, or one cycle of a mix, adds to the server.
    pub fn bytes_stored_each(&self) -> u64 {
        match self.operation {
            Operation::Put => self.size,
            Operation::Mix => self.size * super::mix::PUTS_PER_CYCLE,
            Operation::Get | Operation::ColdGet | Operation::Head | Operation::List { .. } => 0,
        }
    }

    /// How many requests or cycles may begin if they are to store at most `bytes`. Each client has at least one.
    pub fn max_requests(&self, bytes: u64) -> usize {
        let fitting = bytes.checked_div(self.bytes_stored_each());
        fitting.map_or(usize::MAX, |requests| (requests as usize).max(self.clients()))
    }

    /// How many objects must exist before the row is measured.
    pub fn working_set(&self) -> usize {
        match self.operation {
            Operation::Put | Operation::ColdGet | Operation::Mix => 0,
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
            Self::Mix => "mix",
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

    #[test]
    fn bystanders_follow_the_streams_and_take_space_too() {
        let row: Row = "put-8m-4-slow16".parse().unwrap();
        assert_eq!(row.bystanders, Some(Bystanders { clients: 16, pace: Pace::Slow }));
        assert_eq!([0, 256 << 20].map(|bytes| row.max_requests(bytes)), [20, 32]);
        assert_eq!("get-8m-1-paused8".parse::<Row>().unwrap().max_requests(0), usize::MAX);
        assert_eq!("mix-1m-2".parse::<Row>().unwrap().max_requests(10 << 20), 5);
        for wrong in ["put-8m-4-paused8", "get-8m-4-slow", "get-8m-4-slow0", "mix-4k-1-slow1", "get-8m-4-8"] {
            assert!(wrong.parse::<Row>().is_err(), "{wrong}");
        }
    }
}
