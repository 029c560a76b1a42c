//! Quotas against a model: random changes in three buckets of two users, with limits that come and go. The model knows
//! only the lengths of the current files, and says for each command whether it must fit. After each command the
//! invariants count the whole state again.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, PrincipalId};
use proptest::prelude::*;

use super::edit_tests::{edit_of, marked};
use crate::query;
use crate::rules::features::{RELEASE_0_3, RELEASE_0_11};
use crate::rules::usage::Account;
use crate::testing::*;

const KEEP_MS: u64 = 1000;
const BUCKETS: usize = 3;

#[derive(Clone, Debug)]
enum Op {
    Put {
        bucket: usize,
        key: u8,
        size: usize,
    },
    Begin {
        bucket: usize,
        key: u8,
        announced: u64,
    },
    Page {
        upload: usize,
        chunks: usize,
    },
    Commit {
        upload: usize,
    },
    Abort {
        upload: usize,
    },
    Idle,
    Delete {
        bucket: usize,
        key: u8,
    },
    Purge {
        bucket: usize,
        key: u8,
    },
    /// The current version goes, and the one before comes back.
    DropCurrent {
        bucket: usize,
        key: u8,
    },
    /// The file is copied onto itself as an edit, so the replaced version shares its bytes.
    Edit {
        bucket: usize,
        key: u8,
    },
    Rename {
        bucket: usize,
        from: u8,
        to: u8,
    },
    Copy {
        bucket: usize,
        from: u8,
        to_bucket: usize,
        to: u8,
    },
    Limit {
        bucket: Option<usize>,
        owner: usize,
        bytes: Option<u64>,
        files: Option<u64>,
        clear: bool,
    },
    GiveAway {
        bucket: usize,
        owner: usize,
    },
    /// Everything is purged, and the bucket is made again.
    Again {
        bucket: usize,
    },
    Expire {
        millis: u64,
    },
    Release {
        count: u32,
    },
    /// The last command comes again, with the same request id.
    Retry,
}

fn op() -> impl Strategy<Value = Op> {
    let bucket = || 0..BUCKETS;
    let key = || 0u8..4;
    let upload = || 0usize..4;
    let bytes = || prop::option::of((0u64..8).prop_map(|n| n * 1000));
    let files = || prop::option::of(0u64..6);
    prop_oneof![
        6 => (bucket(), key(), 0usize..6).prop_map(|(bucket, key, n)| Op::Put { bucket, key, size: n * n * 250 }),
        3 => (bucket(), key(), 0u64..4)
            .prop_map(|(bucket, key, n)| Op::Begin { bucket, key, announced: n * 1000 }),
        4 => (upload(), 1usize..4).prop_map(|(upload, chunks)| Op::Page { upload, chunks }),
        4 => upload().prop_map(|upload| Op::Commit { upload }),
        1 => upload().prop_map(|upload| Op::Abort { upload }),
        1 => Just(Op::Idle),
        2 => (bucket(), key()).prop_map(|(bucket, key)| Op::Delete { bucket, key }),
        2 => (bucket(), key()).prop_map(|(bucket, key)| Op::Purge { bucket, key }),
        2 => (bucket(), key()).prop_map(|(bucket, key)| Op::DropCurrent { bucket, key }),
        4 => (bucket(), key()).prop_map(|(bucket, key)| Op::Edit { bucket, key }),
        2 => (bucket(), key(), key()).prop_map(|(bucket, from, to)| Op::Rename { bucket, from, to }),
        3 => (bucket(), key(), bucket(), key())
            .prop_map(|(bucket, from, to_bucket, to)| Op::Copy { bucket, from, to_bucket, to }),
        4 => (prop::option::of(bucket()), 0usize..2, bytes(), files(), any::<bool>())
            .prop_map(|(bucket, owner, bytes, files, clear)| Op::Limit { bucket, owner, bytes, files, clear }),
        1 => (bucket(), 0usize..2).prop_map(|(bucket, owner)| Op::GiveAway { bucket, owner }),
        1 => bucket().prop_map(|bucket| Op::Again { bucket }),
        2 => (1u64..900).prop_map(|millis| Op::Expire { millis }),
        2 => (1u32..9).prop_map(|count| Op::Release { count }),
        2 => Just(Op::Retry),
    ]
}

/// An open upload.
#[derive(Clone)]
struct Upload {
    id: Bytes,
    bucket: usize,
    key: u8,
    chunks: usize,
}

impl Upload {
    fn bytes(&self) -> u64 {
        self.chunks as u64 * u64::from(CHUNK_BYTES)
    }
}

struct Bucket {
    id: Bytes,
    owner: usize,
    files: BTreeMap<u8, u64>,
}

struct Run {
    world: World,
    users: [PrincipalId; 2],
    buckets: Vec<Bucket>,
    uploads: Vec<Upload>,
    quotas: BTreeMap<Account, v1::Quota>,
    last: Option<(v1::Command, v1::CommandResult)>,
}

fn name(key: u8) -> String {
    format!("k{key}")
}

fn amount(files: impl Iterator<Item = u64>) -> v1::Amount {
    files.fold(v1::Amount::default(), |sum, bytes| v1::Amount {
        bytes: sum.bytes + bytes,
        files: sum.files + 1,
    })
}

impl Run {
    fn new(level: u32) -> Self {
        let mut world = World::at_level(level);
        world.node("n1", "a");
        world.node("n2", "b");
        let users = [world.user("ann"), world.user("bob")];
        let mut run = Self {
            world,
            users,
            buckets: Vec::new(),
            uploads: Vec::new(),
            quotas: BTreeMap::new(),
            last: None,
        };
        for number in 0..BUCKETS {
            let made = run.make_bucket(number, number / 2);
            run.buckets.push(made);
        }
        run
    }

    fn make_bucket(&mut self, number: usize, owner: usize) -> Bucket {
        // The second one keeps nothing.
        let keep_ms = if number == 1 { 0 } else { KEEP_MS };
        let made = self.world.ok(self.users[owner], bucket(&format!("bucket-{number}"), 2, keep_ms));
        Bucket { id: made.created_id, owner, files: BTreeMap::new() }
    }

    /// An administrator does everything, so that only quotas can stand in the way.
    fn admin(&mut self, kind: Kind) -> Result<v1::CommandResult, ErrorCode> {
        let command = v1::Command {
            principal_id: self.world.admin.to_vec().into(),
            request_id: fresh(),
            seen_position: self.world.position(),
            kind: Some(kind),
            ..Default::default()
        };
        let result = self.world.command(command.clone());
        self.last = Some((command, result.clone()));
        match result.error.clone() {
            Some(error) => Err(DfsError::from(error).code),
            None => Ok(result),
        }
    }

    fn account(&self, bucket: usize) -> Account {
        Account::Bucket(BucketId::from_slice(&self.buckets[bucket].id).unwrap())
    }

    /// The accounts of a bucket, each with the numbers of all buckets that count for it.
    fn accounts(&self, bucket: usize) -> [(Account, Vec<usize>); 2] {
        let owner = self.buckets[bucket].owner;
        let theirs = (0..BUCKETS).filter(|other| self.buckets[*other].owner == owner).collect();
        [(self.account(bucket), vec![bucket]), (Account::Owner(self.users[owner]), theirs)]
    }

    fn stored(&self, buckets: &[usize]) -> v1::Amount {
        amount(buckets.iter().flat_map(|bucket| self.buckets[*bucket].files.values().copied()))
    }

    fn open(&self, buckets: &[usize]) -> v1::Amount {
        amount(self.uploads.iter().filter(|up| buckets.contains(&up.bucket)).map(Upload::bytes))
    }

    /// Whether an account may grow from `was` to `is`.
    fn allows(&self, account: Account, was: v1::Amount, is: v1::Amount) -> bool {
        let quota = self.quotas.get(&account).copied().unwrap_or_default();
        let fits = |limit: Option<u64>, was: u64, is: u64| is <= was || limit.is_none_or(|limit| is <= limit);
        fits(quota.bytes, was.bytes, is.bytes) && fits(quota.files, was.files, is.files)
    }

    /// Whether a file of this length may be in the place of what has the name now.
    fn fits(&self, bucket: usize, key: u8, size: u64) -> bool {
        self.accounts(bucket).into_iter().all(|(account, theirs)| {
            let was = self.stored(&theirs);
            let old = self.buckets[bucket].files.get(&key).copied();
            let is = v1::Amount {
                bytes: was.bytes + size - old.unwrap_or(0),
                files: was.files + u64::from(old.is_none()),
            };
            self.allows(account, was, is)
        })
    }

    /// Whether open uploads may grow from `was` to `is`. They may have twice the bytes, and any number of them.
    fn allows_open(&self, account: Account, was: v1::Amount, is: v1::Amount) -> bool {
        let limit = self.quotas.get(&account).and_then(|quota| quota.bytes);
        is.bytes <= was.bytes || limit.is_none_or(|limit| is.bytes <= 2 * limit)
    }

    /// Whether open uploads may have so many more bytes.
    fn uploads_fit(&self, bucket: usize, bytes: u64) -> bool {
        self.accounts(bucket).into_iter().all(|(account, theirs)| {
            let was = self.open(&theirs);
            self.allows_open(account, was, v1::Amount { bytes: was.bytes + bytes, ..was })
        })
    }

    /// A command that must succeed if it fits, and else be refused because of a quota.
    fn try_if(&mut self, fits: bool, kind: Kind) -> Option<v1::CommandResult> {
        match self.admin(kind) {
            Ok(result) => {
                assert!(fits, "it does not fit, and was taken");
                Some(result)
            }
            Err(code) => {
                assert_eq!((code, fits), (ErrorCode::QuotaExceeded, false));
                None
            }
        }
    }

    fn step(&mut self, op: &Op) {
        match *op {
            Op::Put { bucket, key, size } => {
                let fits = self.fits(bucket, key, size as u64);
                let put = put_inline(&self.buckets[bucket].id, &name(key), &vec![1; size]);
                if self.try_if(fits, put).is_some() {
                    self.buckets[bucket].files.insert(key, size as u64);
                }
            }
            Op::Begin { bucket, key, announced } => self.begin(bucket, key, announced),
            Op::Page { upload, chunks } => self.page(upload, chunks),
            Op::Commit { upload } => {
                let Some(up) = self.uploads.get(upload).cloned() else { return };
                let fits = self.fits(up.bucket, up.key, up.bytes());
                if self.try_if(fits, commit(&up.id, up.chunks)).is_some() {
                    self.buckets[up.bucket].files.insert(up.key, up.bytes());
                    self.uploads.remove(upload);
                }
            }
            Op::Abort { upload } => {
                if upload < self.uploads.len() {
                    let up = self.uploads.remove(upload);
                    self.admin(abort(&up.id)).unwrap();
                }
            }
            Op::Idle => {
                let upload_ids: Vec<Bytes> = self.uploads.drain(..).map(|up| up.id).collect();
                if !upload_ids.is_empty() {
                    let end = v1::EndUpload { upload_ids, expired: true, idle_since_ms: u64::MAX };
                    self.world.ok(CLUSTER, Kind::EndUpload(end));
                }
            }
            Op::Delete { bucket, key } => {
                if self.buckets[bucket].files.remove(&key).is_some() {
                    self.admin(delete(&self.buckets[bucket].id.clone(), &name(key))).unwrap();
                }
            }
            Op::Purge { bucket, key } => {
                let id = self.buckets[bucket].id.clone();
                if self.world.head(&id, &name(key)).is_some() {
                    self.admin(purge(&id, &name(key))).unwrap();
                    self.buckets[bucket].files.remove(&key);
                }
            }
            Op::DropCurrent { bucket, key } => self.drop_current(bucket, key),
            Op::Edit { bucket, key } => {
                let (id, key) = (self.buckets[bucket].id.clone(), name(key));
                if let Some(head) = self.world.head(&id, &key).filter(|head| !head.deleted) {
                    let onto_itself = copy(&head.file_id, head.version, &id, &key);
                    self.admin(marked(onto_itself, edit_of(&self.world, &id, &key))).unwrap();
                }
            }
            Op::Rename { bucket, from, to } => {
                if from != to && self.buckets[bucket].files.contains_key(&from) {
                    let id = self.buckets[bucket].id.clone();
                    self.admin(rename(&id, &name(from), &name(to))).unwrap();
                    let files = &mut self.buckets[bucket].files;
                    let size = files.remove(&from).unwrap();
                    files.insert(to, size);
                }
            }
            Op::Copy { bucket, from, to_bucket, to } => {
                let Some(size) = self.buckets[bucket].files.get(&from).copied() else { return };
                let head = self.world.head(&self.buckets[bucket].id, &name(from)).unwrap();
                let fits = self.fits(to_bucket, to, size);
                let copy = copy(&head.file_id, head.version, &self.buckets[to_bucket].id, &name(to));
                if self.try_if(fits, copy).is_some() {
                    self.buckets[to_bucket].files.insert(to, size);
                }
            }
            Op::Limit { bucket, owner, bytes, files, clear } => {
                let account = bucket.map_or(Account::Owner(self.users[owner]), |bucket| self.account(bucket));
                let Kind::SetQuota(c) = set_quota(account, bytes, files) else { unreachable!() };
                self.admin(Kind::SetQuota(v1::SetQuota { clear, ..c })).unwrap();
                let had = self.quotas.remove(&account).filter(|_| !clear).unwrap_or_default();
                let quota = v1::Quota { bytes: bytes.or(had.bytes), files: files.or(had.files) };
                self.quotas.insert(account, quota);
            }
            Op::GiveAway { bucket, owner } => self.give_away(bucket, owner),
            Op::Again { bucket } => self.again(bucket),
            Op::Expire { millis } => {
                self.world.tick(millis);
                self.world.expire_versions();
            }
            Op::Release { count } => {
                self.world.ok(CLUSTER, Kind::ReleaseReferences(v1::ReleaseReferences { count }));
                self.world.make_room();
            }
            Op::Retry => {
                if let Some((command, result)) = self.last.clone() {
                    let again = self.world.command(command);
                    assert_eq!(v1::CommandResult { replayed: result.replayed, ..again }, result);
                }
            }
        }
    }

    fn begin(&mut self, bucket: usize, key: u8, announced: u64) {
        let admin = self.world.admin;
        let id = self.buckets[bucket].id.clone();
        let Kind::BeginUpload(c) = begin(&self.world, admin, &id, &name(key), 2) else { unreachable!() };
        let fits = self.fits(bucket, key, announced) && self.uploads_fit(bucket, announced);
        let begin = Kind::BeginUpload(v1::BeginUpload { expected_size: announced, ..c });
        if let Some(begun) = self.try_if(fits, begin) {
            self.uploads.push(Upload { id: begun.created_id, bucket, key, chunks: 0 });
        }
    }

    fn page(&mut self, upload: usize, chunks: usize) {
        let Some(up) = self.uploads.get(upload).cloned() else { return };
        let longer = Upload { chunks: up.chunks + chunks, ..up.clone() };
        let more = longer.bytes() - up.bytes();
        let fits = self.fits(up.bucket, up.key, longer.bytes()) && self.uploads_fit(up.bucket, more);
        let at = [self.world.at("n1"), self.world.at("n2")];
        let page = page(&up.id, up.chunks as u32, &vec![7; chunks], &at);
        if self.try_if(fits, page).is_some() {
            self.uploads[upload] = longer;
        }
    }

    fn drop_current(&mut self, bucket: usize, key: u8) {
        if !self.buckets[bucket].files.contains_key(&key) {
            return;
        }
        let id = self.buckets[bucket].id.clone();
        let head = self.world.head(&id, &name(key)).unwrap();
        let file = FileId::from_slice(&head.file_id).unwrap();
        let versions = query::system::versions_page(&self.world.kv, file, None, 2).unwrap();
        let older = versions.get(1).map(|(_, row)| row.size);
        let fits = older.is_none_or(|size| self.fits(bucket, key, size));
        if self.try_if(fits, delete_version(&id, &name(key), head.version)).is_some() {
            self.buckets[bucket].files.remove(&key);
            self.buckets[bucket].files.extend(older.map(|size| (key, size)));
        }
    }

    fn give_away(&mut self, bucket: usize, owner: usize) {
        let (from, to) = (self.buckets[bucket].owner, self.users[owner]);
        let theirs: Vec<usize> = (0..BUCKETS).filter(|other| self.buckets[*other].owner == owner).collect();
        let mut then = theirs.clone();
        then.extend(Some(bucket).filter(|_| from != owner));
        let fits = self.allows(Account::Owner(to), self.stored(&theirs), self.stored(&then))
            && self.allows_open(Account::Owner(to), self.open(&theirs), self.open(&then));
        let name = format!("bucket-{bucket}");
        let set = v1::SetBucket { name, owner: to.to_vec().into(), ..Default::default() };
        if self.try_if(fits, Kind::SetBucket(set)).is_some() {
            self.buckets[bucket].owner = owner;
        }
    }

    fn again(&mut self, bucket: usize) {
        let id = self.buckets[bucket].id.clone();
        for key in 0..4 {
            self.step(&Op::Purge { bucket, key });
        }
        self.admin(drop_bucket(&format!("bucket-{bucket}"))).unwrap();
        self.quotas.remove(&Account::Bucket(BucketId::from_slice(&id).unwrap()));
        // Its uploads can only be given up now.
        for up in self.uploads.extract_if(.., |up| up.bucket == bucket).collect::<Vec<_>>() {
            self.admin(abort(&up.id)).unwrap();
        }
        self.buckets[bucket] = self.make_bucket(bucket, self.buckets[bucket].owner);
    }

    fn compare(&self) {
        for bucket in 0..BUCKETS {
            for (account, theirs) in self.accounts(bucket) {
                let usage = match account {
                    Account::Bucket(id) => {
                        query::bucket_usage(&self.world.kv, crate::authz::Authorized::system(id))
                    }
                    Account::Owner(id) => query::owner_usage(&self.world.kv, id),
                };
                let usage = usage.unwrap().unwrap();
                assert_eq!(usage.stored, Some(self.stored(&theirs)), "{account:?}");
                assert_eq!(usage.uploads, Some(self.open(&theirs)), "{account:?}");
                let quota = self.quotas.get(&account).copied().unwrap_or_default();
                assert_eq!(usage.quota.unwrap_or_default(), quota, "{account:?}");
            }
        }
    }
}

proptest! {
    // An eighth of the usual number (256, or PROPTEST_CASES), because the whole state is checked after each command.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 8,
        max_shrink_iters: 2000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn what_fits_is_taken_and_nothing_else(ops in prop::collection::vec(op(), 1..60), is_new: bool) {
        let mut run = Run::new(if is_new { RELEASE_0_11 } else { RELEASE_0_3 });
        for op in &ops {
            run.step(op);
            run.compare();
        }
        for bucket in 0..BUCKETS {
            run.again(bucket);
        }
        run.compare();
    }
}
