//! Checks lists. A list must show every name that was put before it began and was not deleted. It must not show a name that
//! was deleted before it began, or that nobody put.

use std::collections::{BTreeMap, BTreeSet};

use super::{Moment, NEVER};

/// What happened to one name. It is put once and deleted at most once.
#[derive(Clone, Copy, Debug)]
pub struct Life {
    /// Start and end of the put. If the end is [`NEVER`], its outcome is unknown.
    pub put: (Moment, Moment),
    pub deleted: Option<(Moment, Moment)>,
}

#[derive(Clone, Debug)]
pub struct List {
    pub start: Moment,
    pub end: Moment,
    /// It was asked only for the names that begin so.
    pub prefix: String,
    pub names: BTreeSet<String>,
}

/// Why the lists are impossible.
pub fn check(lives: &BTreeMap<String, Life>, lists: &[List]) -> Vec<String> {
    let mut wrong = Vec::new();
    for list in lists {
        let about = || format!("in the list of {} to {}", list.start, list.end);
        for name in &list.names {
            match lives.get(name) {
                None => wrong.push(format!("{name}, put by nobody, is {}", about())),
                Some(life) if life.put.0 > list.end => wrong.push(format!("{name} is too early {}", about())),
                Some(Life { deleted: Some((_, end)), .. }) if *end != NEVER && *end < list.start => {
                    wrong.push(format!("{name} was deleted and is {}", about()));
                }
                Some(_) => {}
            }
        }
        let asked = lives.range(list.prefix.clone()..).take_while(|(name, _)| name.starts_with(&list.prefix));
        for (name, life) in asked {
            let there = life.put.1 != NEVER && life.put.1 < list.start;
            let stays = life.deleted.is_none_or(|(start, _)| start > list.end);
            if there && stays && !list.names.contains(name) {
                wrong.push(format!("{name} is missing {}", about()));
            }
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(start: Moment, end: Moment, names: &[&str]) -> List {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        List { start, end, prefix: String::new(), names }
    }

    #[test]
    fn what_a_list_must_and_must_not_show() {
        let life = |put, deleted| Life { put, deleted };
        let lives = BTreeMap::from([
            ("a".to_owned(), life((0, 1), None)),
            ("b".to_owned(), life((0, 1), Some((10, 12)))),
            ("c".to_owned(), life((5, NEVER), None)),
            ("d".to_owned(), life((0, 1), Some((4, NEVER)))),
        ]);
        let found = |list: List| check(&lives, &[list]).len();
        assert_eq!(found(list(2, 3, &["a", "b", "d"])), 0);
        assert_eq!(found(list(2, 3, &["a", "b"])), 1, "d is not deleted yet");
        assert_eq!(found(list(6, 7, &["a", "b"])), 0, "c and d are not known");
        assert_eq!(found(list(6, 7, &["a", "b", "c", "d"])), 0);
        assert_eq!(found(list(11, 20, &["a"])), 0);
        assert_eq!(found(list(13, 20, &["a", "b"])), 1, "b is deleted");
        assert_eq!(found(list(13, 20, &[])), 1, "a is missing");
        assert_eq!(found(list(2, 3, &["a", "b", "c", "d", "x"])), 2, "c is too early, x is nobody's");
    }

    #[test]
    fn a_list_must_show_only_the_names_with_its_prefix() {
        let life = Life { put: (0, 1), deleted: None };
        let lives = BTreeMap::from(["0-a", "1-a", "1-b", "10-a"].map(|name| (name.to_owned(), life)));
        let found =
            |names: &[&str]| check(&lives, &[List { prefix: "1-".to_owned(), ..list(2, 3, names) }]).len();
        assert_eq!(found(&["1-a", "1-b"]), 0);
        assert_eq!(found(&["1-a"]), 1, "1-b is missing");
    }
}
