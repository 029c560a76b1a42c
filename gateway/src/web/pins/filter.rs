//! Which pins a caller wants to see, as the parameters of `GET /pins` say it.

use std::collections::BTreeMap;

use ipfs_content::pins::{Record, State};
use ipfs_format::{Cid, parse_cid};

use super::MOST_NAME_CHARACTERS;
use crate::fault::Fault;
use crate::{dates, percent};

const MOST_CIDS: usize = 10;
const USUAL_LIMIT: usize = 10;
const MOST_LISTED: usize = 1000;

#[derive(Debug)]
pub struct Filter {
    cids: Vec<Cid>,
    name: Option<String>,
    how: Match,
    states: Vec<State>,
    before: Option<u64>,
    after: Option<u64>,
    meta: BTreeMap<String, String>,
    /// How many of them.
    pub limit: usize,
}

/// How a name is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Match {
    Exact,
    Partial,
    ExactInAnyCase,
    PartialInAnyCase,
}

impl Filter {
    /// Parameters that are not known are ignored, because later versions of the API may have more.
    ///
    /// # Errors
    /// If a value is none that the API has.
    pub fn read(query: &str) -> Result<Self, Fault> {
        let wrong =
            |name: &str| Fault::malformed(format!("the parameter {name} has a value that it cannot have"));
        let given = percent::query(query).ok_or_else(|| Fault::malformed("the query cannot be decoded"))?;
        let mut filter = Self {
            cids: Vec::new(),
            name: None,
            how: Match::Exact,
            states: Vec::new(),
            before: None,
            after: None,
            meta: BTreeMap::new(),
            limit: USUAL_LIMIT,
        };
        for (name, value) in given {
            let wrong = || wrong(&name);
            match name.as_str() {
                "cid" => {
                    let cids = value.split(',').map(parse_cid).collect::<Result<Vec<_>, _>>();
                    filter.cids.extend(cids.map_err(|_| wrong())?);
                    if filter.cids.len() > MOST_CIDS {
                        return Err(Fault::malformed("at most ten CIDs can be asked for"));
                    }
                }
                "name" if value.chars().count() > MOST_NAME_CHARACTERS => return Err(wrong()),
                "name" => filter.name = Some(value),
                "match" => filter.how = how(&value).ok_or_else(wrong)?,
                "status" => {
                    let states = value.split(',').map(state).collect::<Option<Vec<_>>>();
                    filter.states.extend(states.ok_or_else(wrong)?);
                }
                "before" => filter.before = Some(dates::read_iso(&value).ok_or_else(wrong)?),
                "after" => filter.after = Some(dates::read_iso(&value).ok_or_else(wrong)?),
                "limit" => {
                    let limit = value.parse().ok().filter(|limit| (1..=MOST_LISTED).contains(limit));
                    filter.limit = limit.ok_or_else(wrong)?;
                }
                "meta" => filter.meta = serde_json::from_str(&value).map_err(|_| wrong())?,
                _ => {}
            }
        }
        if filter.states.is_empty() {
            filter.states.push(State::Pinned);
        }
        Ok(filter)
    }

    pub fn takes(&self, record: &Record) -> bool {
        self.states.contains(&record.state) && self.takes_in_any_state(record)
    }

    pub fn takes_in_any_state(&self, record: &Record) -> bool {
        let (pin, created) = (&record.pin, record.created_unix_ms);
        let has = |(name, value): (&String, &String)| pin.meta.get(name) == Some(value);
        (self.cids.is_empty() || self.cids.iter().any(|cid| pin.is_for(cid)))
            && self.before.is_none_or(|before| created < before)
            && self.after.is_none_or(|after| created > after)
            && self.name.as_ref().is_none_or(|name| self.is_named(pin.name.as_deref(), name))
            && self.meta.iter().all(has)
    }

    fn is_named(&self, own: Option<&str>, wanted: &str) -> bool {
        let Some(own) = own else { return false };
        match self.how {
            Match::Exact => own == wanted,
            Match::Partial => own.contains(wanted),
            Match::ExactInAnyCase => own.to_lowercase() == wanted.to_lowercase(),
            Match::PartialInAnyCase => own.to_lowercase().contains(&wanted.to_lowercase()),
        }
    }
}

fn how(word: &str) -> Option<Match> {
    Some(match word {
        "exact" => Match::Exact,
        "partial" => Match::Partial,
        "iexact" => Match::ExactInAnyCase,
        "ipartial" => Match::PartialInAnyCase,
        _ => return None,
    })
}

fn state(word: &str) -> Option<State> {
    [State::Queued, State::Pinning, State::Pinned, State::Failed]
        .into_iter()
        .find(|state| state.word() == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CID: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";
    const SAME: &str = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354";
    const OTHER: &str = "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4";

    fn record(state: &str) -> Record {
        let text = format!(
            r#"{{"format":1,"created_unix_ms":1000,"pin":{{"cid":"{CID}","name":"My Site","meta":{{"app":"x","env":"y"}}}},"state":"{state}","path":"/b/k"}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn a_filter_takes_what_fits_all_of_it() {
        for (query, takes) in [
            ("", true),
            (&format!("cid={OTHER},{SAME}")[..], true),
            (&format!("cid={OTHER}")[..], false),
            ("name=My+Site", true),
            ("name=My%20site", false),
            ("name=my%20site&match=iexact", true),
            ("name=Si&match=partial", true),
            ("name=si&match=partial", false),
            ("name=si&match=ipartial", true),
            ("before=1970-01-01T00:00:01.001Z", true),
            ("before=1970-01-01T00:00:01Z", false),
            ("after=1970-01-01T00:00:00.999Z", true),
            ("after=1970-01-01T00:00:01Z", false),
            ("meta=%7B%22app%22%3A%22x%22%7D", true),
            ("meta=%7B%22app%22%3A%22y%22%7D", false),
            ("status=queued,failed", false),
            ("status=queued,pinned&new=1", true),
        ] {
            assert_eq!(Filter::read(query).unwrap().takes(&record("pinned")), takes, "{query}");
        }
        assert!(
            !Filter::read("").unwrap().takes(&record("queued")),
            "without a status only pinned ones are listed"
        );
        assert!(!Filter::read("status=queued,pinning,pinned,failed").unwrap().takes(&record("removing")));
        assert_eq!((Filter::read("").unwrap().limit, Filter::read("limit=1000").unwrap().limit), (10, 1000));
    }

    #[test]
    fn values_that_the_interface_does_not_have_are_refused() {
        for query in [
            "cid=a",
            "match=any",
            "status=done",
            "status=removing",
            "before=now",
            "limit=0",
            "limit=1001",
            "meta=1",
            "%",
        ] {
            assert!(Filter::read(query).is_err(), "{query}");
        }
    }
}
