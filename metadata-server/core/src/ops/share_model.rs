//! Seeded histories of shares, renames, deletes, restores and versioning. The model knows where each share is, and which contents
//! were current there while it lasted. No share gives another, and a grant ends only with the last file of its folder.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, FileId, PrincipalId};

use super::access_list_tests::by_s3;
use super::share_testing::Team;
use crate::authz::{Actions, Viewer};
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Tail};
use crate::testing::*;

const SEEDS: u64 = 12;
const STEPS: usize = 120;
const FOLDERS: [&str; 5] = ["a/", "a/s/", "b/", "b/s/", "c/"];
const NAMES: [&str; 3] = ["x", "y", "x~"];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Holder {
    /// Each grant has a user of its own.
    Editor(PrincipalId),
    Link(CredentialId),
}

#[derive(Debug)]
struct Share {
    holder: Holder,
    place: String,
    had: BTreeSet<u64>,
}

struct History {
    team: Team,
    seed: u64,
    draws: blake3::OutputReader,
    shares: Vec<Share>,
    contents: usize,
    old_versions_given: usize,
}

impl History {
    fn draw(&mut self, below: usize) -> usize {
        let mut bytes = [0; 4];
        self.draws.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % below
    }

    fn folder(&mut self) -> &'static str {
        FOLDERS[self.draw(FOLDERS.len())]
    }

    fn key(&mut self) -> String {
        format!("{}{}", self.folder(), NAMES[self.draw(NAMES.len())])
    }

    /// Mostly one that has a file.
    fn used_key(&mut self) -> String {
        let live = self.live();
        let index = self.draw(live.len() + 1);
        live.into_keys().nth(index).unwrap_or_else(|| self.key())
    }

    fn live(&self) -> BTreeMap<String, u64> {
        let heads = rows::scan::<Heads>(&self.team.world.kv, &(), None, usize::MAX).unwrap();
        let live = heads.into_iter().filter(|(_, head)| !head.deleted);
        live.map(|((_, Tail(key)), head)| (key, head.size)).collect()
    }

    fn versions(&self) -> Vec<(FileId, u64, u64)> {
        let all = rows::scan::<Versions>(&self.team.world.kv, &(), None, usize::MAX).unwrap();
        let contents = all.into_iter().filter(|(_, row)| !row.marker);
        contents.map(|((file, Newest(version)), row)| (file, version, row.size)).collect()
    }

    fn share(&mut self) {
        let (holder, place) = match self.draw(4) {
            0 | 1 => {
                let (user, place) =
                    (self.team.world.user(&format!("u{}", self.team.world.log_index)), self.folder());
                self.team.grant(place, user, Actions::EDIT);
                (Holder::Editor(user), place.to_owned())
            }
            kind => {
                let place = if kind == 2 { self.folder().to_owned() } else { self.used_key() };
                if kind == 3 && !self.live().contains_key(&place) {
                    return;
                }
                (Holder::Link(self.team.link(self.team.ann, &place)), place)
            }
        };
        self.shares.push(Share { holder, place, had: BTreeSet::new() });
    }

    fn change(&mut self) -> Kind {
        let (photos, keep_links) = (self.team.photos.clone(), self.draw(3) > 0);
        let versions = self.versions();
        let (used, other) = (self.used_key(), self.key());
        let Kind::DeleteFile(removal) = delete(&photos, &used) else { unreachable!() };
        match self.draw(16) {
            0..=2 => self.team.renaming(&used, &other, keep_links),
            3 => self.team.backing_up(&used),
            4..=6 => {
                let (from, to) = (self.folder(), self.folder());
                self.team.renaming(from, to, keep_links)
            }
            7 => Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..removal }),
            8 => match self.draw(4) {
                0 => Kind::DeleteFile(v1::DeleteFile { purge: true, ..removal }),
                1 => Kind::DeleteFile(v1::DeleteFile { keep_shares: true, ..removal }),
                2 => delete_version(
                    &photos,
                    &other,
                    self.team.world.head(&photos, &other).map_or(1, |head| head.version),
                ),
                _ => Kind::DeleteFile(removal),
            },
            9 | 10 if !versions.is_empty() => {
                let (file, version, _) = versions[self.draw(versions.len())];
                copy(&file.0, version, &photos, &other)
            }
            kind => {
                self.contents += 1;
                put_inline(&photos, if kind % 2 == 0 { &used } else { &other }, &vec![1; self.contents])
            }
        }
    }

    fn step(&mut self) {
        let (kind, before) = (self.change(), self.live());
        let index = self.draw(4 * self.shares.len() + 1);
        let (caller, home) = match self.shares.get(index) {
            Some(Share { holder: Holder::Editor(user), place, .. }) => (*user, place.clone()),
            _ => (self.team.ann, String::new()),
        };
        let (is_s3, world) = (self.draw(2) == 0, &mut self.team.world);
        let result = if is_s3 {
            world.command(by_s3(caller, &[], kind.clone()))
        } else {
            world.run(caller, kind.clone())
        };
        if result.error.is_some() {
            return;
        }
        let after = self.live();
        if let (Kind::CopyFile(c), Some(share)) = (&kind, self.shares.get(index).filter(|_| !home.is_empty()))
        {
            assert!(share.had.contains(&after[&c.key]), "seed {}: {share:?} has restored {c:?}", self.seed);
        }
        let keeps = matches!(&kind, Kind::DeleteFile(c) if c.keep_shares)
            || matches!(&kind, Kind::RenameFile(c) if c.keep_shares);
        let team = &self.team;
        self.shares.retain_mut(|share| {
            let has_files = |live: &BTreeMap<String, u64>| live.keys().any(|key| key.starts_with(&share.place));
            let is_emptied = share.place.ends_with('/') && has_files(&before) && !has_files(&after);
            let ends = is_emptied && !keeps && share.place != home;
            let (moved, keep_links) = match &kind {
                Kind::RenamePrefix(c) => (share.place.strip_prefix(&c.from).map(|rest| format!("{}{rest}", c.to)), c.keep_links),
                Kind::RenameFile(c) => ((share.place == c.from).then(|| c.to.clone()), c.keep_links),
                _ => (None, false),
            };
            let lasts = match share.holder {
                // A link to a file may also have lapsed, and then stays behind.
                Holder::Link(id) if !share.place.ends_with('/') => team.link_row(id).is_some(),
                Holder::Link(_) if moved.is_some() => keep_links,
                _ => moved.is_some() || !ends,
            };
            let stays = matches!(share.holder, Holder::Link(id) if team.link_row(id).is_some_and(|row| row.key == share.place && !row.file_id.is_empty()));
            if let Some(moved) = moved.filter(|_| !stays) {
                share.place = moved;
            }
            let found = match share.holder {
                Holder::Editor(user) => team.held(user).pop(),
                Holder::Link(id) => team.link_row(id).map(|row| row.key),
            };
            assert_eq!(found.as_ref(), lasts.then_some(&share.place), "seed {}: after {kind:?}", self.seed);
            lasts
        });
    }

    fn check(&mut self) {
        let (live, versions, team) = (self.live(), self.versions(), &self.team);
        for share in &mut self.shares {
            let is_inside = |key: &String| {
                *key == share.place || (share.place.ends_with('/') && key.starts_with(&share.place))
            };
            let now: BTreeSet<u64> =
                live.iter().filter(|(key, _)| is_inside(key)).map(|(_, size)| *size).collect();
            share.had.extend(&now);
            let viewer: Option<Viewer> = match share.holder {
                Holder::Editor(user) => Some(team.world.viewer(user)),
                Holder::Link(id) => team.visitor(id),
            };
            let Some(viewer) = viewer else { continue };
            let readable = versions
                .iter()
                .filter(|(file, version, _)| team.reads_version(&viewer, &file.0, *version).is_ok());
            let mut given: BTreeSet<u64> = readable.map(|(_, _, size)| *size).collect();
            assert!(given.is_superset(&now), "seed {}: {share:?} gives only {given:?}", self.seed);
            if let Holder::Editor(user) = share.holder {
                given.extend(team.listed_versions(user, &share.place));
                let deleted = team.deleted(user, &share.place, false);
                given.extend(live.keys().chain(&deleted).flat_map(|key| team.history(user, key)));
            }
            assert!(given.is_subset(&share.had), "seed {}: {share:?} gives {given:?}", self.seed);
            self.old_versions_given += given.difference(&now).count();
        }
    }
}

#[test]
fn no_share_gives_what_was_not_in_its_place_while_it_lasted() {
    let mut old_versions_given = 0;
    for seed in 0..SEEDS {
        let draws = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
        let mut history = History {
            team: Team::new(),
            seed,
            draws,
            shares: Vec::new(),
            contents: 0,
            old_versions_given: 0,
        };
        for _ in 0..STEPS {
            match history.draw(40) {
                0..=4 => history.share(),
                // Half of the histories never have versioning, because only then does a rename take the history along.
                5 | 6 if seed % 2 == 1 => {
                    let versioning = [Versioning::On, Versioning::On, Versioning::Suspended][history.draw(3)];
                    history.team.set_versioning(versioning);
                }
                _ => history.step(),
            }
            history.check();
        }
        old_versions_given += history.old_versions_given;
    }
    assert!(old_versions_given > 300, "the histories hardly look at older versions: {old_versions_given}");
}
