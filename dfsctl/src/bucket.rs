//! `dfsctl bucket`.

mod deletion;

use std::path::{Path, PathBuf};

use admin_json::{Dialect, lock_rule_text};
use clap::{Subcommand, ValueEnum};
use dfs_client::v1::preview_change_request::Change;
use dfs_client::{BucketOptions, Client, Policy, v1};
use dfsctl_kit::countdown::Countdown;
use dfsctl_kit::erasure_choice::ErasureChoice;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};

use crate::access_level::{Share, actions_text};
use crate::bucket_conversion::Backlog;
use crate::cors::{self, CorsArgs};
use crate::file::lock;
use crate::handover::Handover;
use crate::ipfs::profiles_or_none;
use crate::lifecycle::{self, LifecycleArgs};
use crate::lost_links::{self, SideEffects};
use crate::notifications::{self, NotifyArgs};
use crate::{CliError, Context, Exit, bucket_conversion, flag_values, format, quota, table};

/// Create, list, show, change, share, remove and restore buckets
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl bucket create photos\n  dfsctl bucket create scratch --copies 1 --trash-retention 0\n  dfsctl bucket set photos --trash-retention 7d\n  dfsctl bucket set photos --copies 3   # stored files follow: dfsctl bucket show photos\n  dfsctl bucket create archive --erasure 4+2\n  dfsctl bucket create logs --compression zstd\n  dfsctl bucket set photos --erasure 4+2 --dry-run\n  dfsctl bucket set photos --erasure 4+2 --wait"
)]
pub(crate) struct BucketArgs {
    #[command(subcommand)]
    command: BucketCommand,
}

#[derive(Subcommand, Debug)]
enum BucketCommand {
    /// Make a bucket
    Create {
        #[arg(value_parser = flag_values::bucket)]
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Store equal content once: among the files of the user who writes (private), among all buckets made with
        /// `shared` (their users can find out whether somebody has stored the same content), or never (none). It lets
        /// nobody into the bucket: `dfsctl bucket share` does that
        #[arg(long, value_enum, default_value_t = Realm::Private)]
        realm: Realm,
        /// Accepted as by `bucket set`. This command never waits
        #[arg(long = "yes", short = 'y')]
        _yes: bool,
    },
    /// List buckets
    Ls {
        /// Also owner, copies, and how much is in them
        #[arg(long, short)]
        long: bool,
        /// List the deleted buckets that you can restore instead
        #[arg(long)]
        deleted: bool,
    },
    /// Show a bucket
    Show {
        #[arg(value_parser = flag_values::bucket)]
        name: String,
    },
    /// Change copies, erasure code, compression, trash retention, versioning, locks and publishing
    ///
    /// Stored files get new copies or a new code in the background.
    Set {
        #[arg(value_parser = flag_values::bucket)]
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Give the bucket to this user (administrators only)
        #[arg(long, value_name = "USER")]
        owner: Option<String>,
        /// Change the owner even if the new owner's policies then open the bucket to other users, or publish a bucket that
        /// has an upload link
        #[arg(long)]
        allow_shared: bool,
        /// Publish each file that the bucket gets from now on, so that everybody can read it by its CID. The profile says how
        /// content becomes blocks. Hidden files, such as .env, are left out. `none` ends that, and what is published stays so
        #[arg(long, value_name = "PROFILE", value_parser = profiles_or_none())]
        publish: Option<v1::DagProfile>,
        /// Change nothing: show the space that --copies or --erasure would take, and the failures that the bucket would survive
        #[arg(long, requires = "redundancy", conflicts_with_all = ["compression", "trash_retention", "versioning", "lock", "owner", "publish", "wait"])]
        dry_run: bool,
        /// Show the progress of this bucket's conversion, and return when it is over. If something blocks it for a minute, exit
        /// with 6 and say what. The conversion goes on also then, and if you interrupt this
        #[arg(long, requires = "redundancy")]
        wait: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// Share a bucket with a user, a group, all users of the cluster (`authenticated`), or everybody, also without a
    /// credential (`everyone`)
    Share {
        #[arg(value_parser = flag_values::bucket)]
        bucket: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
        #[command(flatten)]
        share: Share,
        /// Share it even if that opens what visitors send through an upload link
        #[arg(long)]
        allow_shared: bool,
    },
    /// Stop sharing a bucket with a user or group
    Unshare {
        #[arg(value_parser = flag_values::bucket)]
        bucket: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
    },
    /// Show or change the bucket policy, as S3 has it
    ///
    /// A policy can say for single files who may do what, and it can forbid something to everybody. To share a whole bucket,
    /// `dfsctl bucket share` is simpler.
    Policy {
        #[arg(value_parser = flag_values::bucket)]
        bucket: String,
        /// A file with the new policy, in JSON. An empty one is an error
        #[arg(long, value_name = "FILE")]
        set: Option<PathBuf>,
        /// Delete the policy
        #[arg(long, conflicts_with = "set")]
        clear: bool,
        /// Change the policy even if that opens what visitors send through an upload link
        #[arg(long)]
        allow_shared: bool,
    },
    /// Show whether public ACLs count in a bucket, or allow or ignore them
    ///
    /// A new bucket stores an ACL such as `public-read` or `authenticated-read`, and gives no access by it. `allow` also opens the
    /// files that have such an ACL already.
    #[command(
        after_help = "Examples:\n  dfsctl bucket public-acls photos\n  dfsctl bucket public-acls photos allow"
    )]
    PublicAcls {
        #[arg(value_parser = flag_values::bucket)]
        bucket: String,
        #[arg(value_parser = ["allow", "ignore"])]
        setting: Option<String>,
    },
    Lifecycle(LifecycleArgs),
    Cors(CorsArgs),
    Notify(NotifyArgs),
    Rm(deletion::RmArgs),
    Restore(deletion::RestoreArgs),
    Purge(deletion::PurgeArgs),
}

#[derive(clap::Args, Debug)]
struct Settings {
    /// Copies of each chunk, 1 to 16. This ends erasure coding. A new bucket without it or --erasure gets what `dfsctl cluster
    /// default-redundancy` shows
    #[arg(long, value_name = "N", group = "redundancy")]
    copies: Option<u32>,
    /// Keep large files as K data shards and M parity shards, 2+1 to 16+4. 4+2 takes 1.5 times their size, survives two lost
    /// disks, and needs six chunk servers. With MinIO's EC:M, dfsctl chooses K by the chunk servers that are up, and names
    /// the code
    #[arg(long, value_name = "K+M", group = "redundancy", value_parser = ErasureChoice::parse)]
    erasure: Option<ErasureChoice>,
    /// Copies that must be durable before a put is acknowledged
    #[arg(long, value_name = "N", requires = "redundancy")]
    min_ack: Option<u32>,
    /// Compress what is written from now on; stored files keep their form. Lengths then tell of the content, so do not use it
    /// for files that mix secrets with text that others choose. SDKs and gateways up to release 0.10 cannot read such files
    #[arg(long, value_name = "zstd|none", value_parser = parse_compression)]
    compression: Option<v1::Compression>,
    /// How long deleted and overwritten files stay in the trash, from which `dfsctl restore` brings them back: 24h, 7d, 0
    #[arg(long, alias = "keep", value_name = "DURATION", value_parser = format::parse_duration_ms)]
    trash_retention: Option<u64>,
    /// `on` keeps every version of a file until somebody deletes it by its number. `suspended` keeps the versions that are
    /// there, and adds none. A bucket with files cannot go back to `off`
    #[arg(long, value_enum)]
    versioning: Option<Versioning>,
    /// Allow locks, with which nobody can delete a version early (`dfsctl lock`). `governance=30d` also locks each new version
    /// for 30 days, unless somebody who manages the bucket lifts the lock. `compliance=7y` locks each for 7 years, and nobody
    /// can lift that. A write that brings a lock of its own gets that one. This option turns versioning on, and cannot be undone
    #[arg(long, value_name = "on|MODE=TIME", value_parser = lock::parse_rule, conflicts_with = "versioning")]
    lock: Option<v1::ObjectLock>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Versioning {
    Off,
    On,
    Suspended,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Realm {
    Private,
    Shared,
    None,
}

fn parse_compression(text: &str) -> Result<v1::Compression, String> {
    text.parse::<v1::Compression>().map_err(|error| error.message)
}

impl Settings {
    fn is_empty(&self) -> bool {
        self.copies.is_none()
            && self.erasure.is_none()
            && self.compression.is_none()
            && self.trash_retention.is_none()
            && self.versioning.is_none()
            && self.lock.is_none()
    }

    /// `existing`: the bucket that is changed.
    async fn options(
        &self,
        existing: Option<&str>,
        client: &Client,
        context: &Context,
    ) -> Result<BucketOptions, CliError> {
        let current = match (existing, self.erasure) {
            (Some(name), Some(ErasureChoice::UpTo(_))) => {
                client.bucket(name).await?.policy.and_then(|policy| policy.erasure())
            }
            _ => None,
        };
        let erasure = match self.erasure {
            Some(choice) => Some(choice.resolve(current, client, context).await?),
            None => None,
        };
        let min_ack = self.min_ack.unwrap_or(0);
        Ok(BucketOptions {
            policy: self.copies.or(self.min_ack.map(|_| 0)).map(|target| Policy { target, min_ack }),
            erasure,
            compression: self.compression,
            keep_ms: self.trash_retention,
            versioning: match self.versioning {
                None if self.lock.is_some() => v1::Versioning::On,
                None => v1::Versioning::Unspecified,
                Some(Versioning::Off) => v1::Versioning::Off,
                Some(Versioning::On) => v1::Versioning::On,
                Some(Versioning::Suspended) => v1::Versioning::Suspended,
            },
            object_lock: self.lock,
            ..Default::default()
        })
    }

    /// What of this change cannot be taken back. A caller who may not look at the bucket gets the cluster's refusal later.
    async fn irreversible_plan(&self, name: &str, client: &Client) -> Option<String> {
        let (rule, before) = (self.lock?, client.bucket(name).await.ok()?.object_lock);
        let is_final = before.is_none_or(|before| before != rule && rule.mode() == v1::LockMode::Compliance);
        let rule = lock_rule_text(Some(&rule));
        is_final.then(|| format!("This will give {name} locks ({rule}). Locks and versioning then stay on."))
    }

    async fn note_too_few_nodes(&self, client: &Client, bucket: &v1::Bucket, context: &Context) {
        if self.copies.is_some() {
            bucket_conversion::note_too_few_nodes(client, bucket.policy, context).await;
        }
    }
}

pub(crate) async fn run(args: BucketArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        BucketCommand::Create { name, settings, realm, .. } => {
            let realm = match realm {
                Realm::Private => v1::RealmKind::Private,
                Realm::Shared => v1::RealmKind::Shared,
                Realm::None => v1::RealmKind::None,
            };
            let options = settings.options(None, &client, context).await?;
            let bucket = client.create_bucket(&name, BucketOptions { realm, ..options }).await?;
            settings.note_too_few_nodes(&client, &bucket, context).await;
            bucket_conversion::warn(bucket.estimate.as_ref(), context);
            // A default code was not checked for this bucket, and the nodes may have changed since it was set.
            for obstacle in bucket.coding_obstacles.iter().filter(|_| bucket.estimate.is_none()) {
                context
                    .output
                    .warning(format!("coding waits: {}", bucket_conversion::obstacle_text(obstacle)));
            }
            context.output.result(&bucket_json(&bucket), || format!("dfs://{}/", bucket.name))
        }
        BucketCommand::Ls { deleted: true, .. } => deletion::list(&client, context).await,
        BucketCommand::Ls { long, .. } => list(&client, long, context).await,
        BucketCommand::Show { name } => {
            let mut bucket = client.bucket(&name).await?;
            let backlog = Backlog::of_bucket(&client, &mut bucket).await?;
            show_with(&bucket, backlog, None, context)
        }
        BucketCommand::Set { name, settings, owner, allow_shared, publish, dry_run, wait, countdown } => {
            if settings.is_empty() && owner.is_none() && publish.is_none() {
                return Err(CliError::usage(
                    "nothing to change: give --copies, --erasure, --compression, --trash-retention, --versioning, --lock, --publish or --owner",
                ));
            }
            let options = settings.options(Some(&name), &client, context).await?;
            let options =
                BucketOptions { owner: owner.unwrap_or_default(), allow_shared, publish, ..options };
            if dry_run {
                return bucket_conversion::show_estimate(
                    &name,
                    &client.estimate_policy(&name, &options).await?,
                    context,
                );
            }
            if let Some(plan) = settings.irreversible_plan(&name, &client).await {
                countdown.announce(context, &plan).await?;
            }
            let stops_rising = settings.copies.is_some_and(|copies| copies < Policy::resolved(None).target)
                && client.bucket(&name).await.is_ok_and(|before| is_rising(&before));
            let handover = Handover::before(&client, &name, &options.owner).await;
            let mut bucket = client.set_bucket(&name, options).await?;
            if publish.is_some_and(|profile| profile != v1::DagProfile::Unspecified) {
                context.output.note("hidden files and folders, such as .env, are left out: `dfsctl ipfs publish --hidden` publishes them");
            }
            if stops_rising {
                context.output.note(format!(
                    "the copies of {name} no longer rise when disks join: raise them then with `--copies`"
                ));
            }
            settings.note_too_few_nodes(&client, &bucket, context).await;
            bucket_conversion::warn(bucket.estimate.as_ref(), context);
            let ended = name_ended_links(&bucket, context);
            if let Some(handover) = handover {
                handover.name_losers(&client, &bucket, context).await?;
            }
            if wait {
                bucket = bucket_conversion::wait(&client, bucket, context).await?;
                return show_with(&bucket, Backlog::Exactly(0), Some(ended), context);
            }
            show_with(&bucket, Backlog::of_cluster(&bucket), Some(ended), context)
        }
        BucketCommand::Share { bucket, with, share, allow_shared } => {
            let actions = share.actions();
            if actions == 0 {
                return Err(CliError::usage("say what they may do: --read, --write, --edit or --manage"));
            }
            show_changed(
                &client.allowing_shared(allow_shared).share_bucket(&bucket, &with, actions).await?,
                context,
            )
        }
        BucketCommand::Unshare { bucket, with } => {
            let bucket = client.share_bucket(&bucket, &with, 0).await?;
            held_revocation::warn(bucket.position, context.output);
            show_changed(&bucket, context)
        }
        BucketCommand::Policy { bucket, set, clear, allow_shared } => {
            let mut ended = json!([]);
            if set.is_some() || clear {
                let policy = match &set {
                    Some(file) => read_policy(file)?,
                    None => String::new(),
                };
                let setting = v1::AccessSetting::Policy.into();
                let name = bucket.clone();
                let wanted = v1::SetBucketAccessRequest { name, setting, policy, ..Default::default() };
                let effects = SideEffects::of(&client, Change::SetBucketAccess(wanted.clone())).await;
                client.allowing_shared(allow_shared).set_bucket_access(wanted).await?;
                ended = effects.name_ended(context.output)?;
            }
            let policy = client.bucket_access(&bucket, v1::AccessSetting::Policy).await?.policy;
            let text = (!policy.is_empty()).then_some(&policy);
            let value = json!({ "name": bucket, "policy": text, "ended_links": ended });
            context.output.result(&value, || {
                if policy.is_empty() {
                    context.output.note(format!("{bucket} has no policy"));
                }
                policy.clone()
            })
        }
        BucketCommand::PublicAcls { bucket, setting } => {
            if let Some(setting) = setting {
                client.set_public_acls(&bucket, setting == "allow").await?;
            }
            let found = client.bucket(&bucket).await?;
            if let Some(text) = public(&found) {
                context.output.note(text);
            }
            let word = if found.ignores_public_acls { "ignored" } else { "allowed" };
            let value = json!({ "name": bucket, "public_acls": !found.ignores_public_acls });
            context.output.result(&value, || format!("public ACLs are {word} in {bucket}"))
        }
        BucketCommand::Lifecycle(args) => lifecycle::run(args, context).await,
        BucketCommand::Cors(args) => cors::run(args, context).await,
        BucketCommand::Notify(args) => notifications::run(args, context).await,
        BucketCommand::Rm(args) => deletion::rm(args, &client, context).await,
        BucketCommand::Restore(args) => deletion::restore(args, &client, context).await,
        BucketCommand::Purge(args) => deletion::purge(args, &client, context).await,
    }
}

async fn list(client: &Client, long: bool, context: &Context) -> Result<(), CliError> {
    let buckets = client.buckets().await?;
    context.output.result(&list_json(&buckets), || list_text(&buckets, long, context))
}

pub(crate) fn list_json(buckets: &[v1::Bucket]) -> Value {
    json!({ "buckets": buckets.iter().map(bucket_json).collect::<Vec<_>>() })
}

pub(crate) fn list_text(buckets: &[v1::Bucket], long: bool, context: &Context) -> String {
    if buckets.is_empty() {
        context.output.note("there is no bucket yet: dfsctl bucket create NAME");
        return String::new();
    }
    if long {
        return long_list(buckets);
    }
    buckets.iter().map(|bucket| format!("dfs://{}/", bucket.name)).collect::<Vec<_>>().join("\n")
}

fn long_list(buckets: &[v1::Bucket]) -> String {
    // Those who do not manage a bucket do not see how much is in it.
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let row = |bucket: &v1::Bucket| {
        let usage = bucket.usage.as_ref();
        [
            format!("dfs://{}/", bucket.name),
            known(usage.map(quota::size)),
            known(usage.map(quota::files)),
            erasure(bucket).unwrap_or_else(|| Policy::resolved(bucket.policy).target.to_string()),
            bucket.owner_name.clone(),
        ]
    };
    table::table(
        ["BUCKET", "SIZE", "FILES", "COPIES", "OWNER"],
        &["COPIES", "OWNER"],
        buckets.iter().map(row),
    )
}

fn show_changed(bucket: &v1::Bucket, context: &Context) -> Result<(), CliError> {
    show_with(bucket, Backlog::of_cluster(bucket), Some(name_ended_links(bucket, context)), context)
}

/// Those whose makers have lost their access by this change. Returns them as JSON.
fn name_ended_links(bucket: &v1::Bucket, context: &Context) -> Value {
    lost_links::name(bucket.ended_shares.as_deref().cloned().unwrap_or_default(), context.output)
}

fn show_with(
    bucket: &v1::Bucket,
    backlog: Backlog,
    ended_links: Option<Value>,
    context: &Context,
) -> Result<(), CliError> {
    let mut value = bucket_json(bucket);
    if let Some(links) = ended_links {
        value["ended_links"] = links;
    }
    if let Some(text) = public(bucket) {
        context.output.note(text);
    }
    context.output.result(&value, || {
        let mut rows = setting_rows(bucket, &value);
        rows.extend(bucket.link_policy.map(|policy| ["links".to_owned(), crate::link_policy::text(policy)]));
        rows.extend(quota::fields(bucket.usage.as_ref()));
        rows.extend(erasure(bucket).map(|code| ["erasure".to_owned(), code]));
        if bucket.compression() != v1::Compression::None {
            rows.push(["compression".to_owned(), bucket.compression().name().to_owned()]);
        }
        rows.extend(bucket_conversion::progress(bucket, backlog).map(|text| ["conversion".to_owned(), text]));
        let obstacles = bucket.coding_obstacles.iter().map(bucket_conversion::obstacle_text);
        rows.extend(obstacles.map(|text| ["coding waits".to_owned(), text]));
        for one in &bucket.permissions {
            let group = if one.group { " (group)" } else { "" };
            rows.push([
                "shared with".to_owned(),
                format!("{}{group}: {}", one.name, actions_text(one.actions)),
            ]);
        }
        table::fields(rows)
    })
}

/// What every bucket has, from its JSON. A setting has the name of its flag.
fn setting_rows(bucket: &v1::Bucket, value: &Value) -> Vec<[String; 2]> {
    let fields = [
        ("name", "name"),
        ("bucket_id", "bucket_id"),
        ("copies", "target"),
        ("min-ack", "min_ack"),
        ("trash-retention", "keep"),
        ("versioning", "versioning"),
        ("lock", "lock"),
        ("publish", "publish"),
        ("realm", "realm"),
        ("owner", "owner_name"),
        ("created_at", "created_at"),
    ];
    let row = |(word, field): (&str, &str)| {
        let mut text = value[field].as_str().map_or_else(|| value[field].to_string(), str::to_owned);
        if field == "target" && is_rising(bucket) {
            text.push_str(" (the default, which rises to 3 as disks join)");
        }
        [word.to_owned(), text]
    };
    fields.map(row).into()
}

/// Whether it gets more copies when a disk joins.
fn is_rising(bucket: &v1::Bucket) -> bool {
    bucket.default_policy && Policy::resolved(bucket.policy).target < Policy::resolved(None).target
}

/// What nobody should overlook.
fn public(bucket: &v1::Bucket) -> Option<String> {
    let name = &bucket.name;
    if bucket.public {
        let who =
            if bucket.public_to_networks { "in the networks of its policy" } else { "who reaches a gateway" };
        return Some(format!(
            "{name} IS PUBLIC: everybody {who} can use it without a credential. `dfsctl access dfs://{name}/` says how and why. \
             `dfsctl bucket unshare {name} everyone` ends a share, and `dfsctl bucket policy {name}` shows the policy"
        ));
    }
    bucket.public_files.then(|| {
        format!(
            "{name} HAS PUBLIC FILES: the ACLs of these files let everybody read them without a credential. `dfsctl bucket \
             public-acls {name} ignore` closes them all"
        )
    })
}

/// To the cluster, an empty policy means that it is deleted.
fn read_policy(file: &Path) -> Result<String, CliError> {
    let policy =
        crate::text_file::read_not_blank(file, "a policy in JSON").map_err(|error| match error.exit {
            Exit::Usage => error.with_hint("nothing was changed. `--clear` deletes the policy"),
            _ => error,
        })?;
    Ok(policy.to_string())
}

fn erasure(bucket: &v1::Bucket) -> Option<String> {
    Some(bucket.policy?.erasure()?.to_string())
}

fn bucket_json(bucket: &v1::Bucket) -> Value {
    // Releases have printed it in these words.
    let keep = format::exact_duration(bucket.keep_ms);
    json!(admin_json::Bucket { keep, ..admin_json::Bucket::new(bucket, Dialect::Dfsctl) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_the_words_of_the_flags_and_the_json_its_own() {
        let policy = Some(v1::Policy { target: 2, min_ack: 1, ..Default::default() });
        let mut bucket = v1::Bucket { policy, ..Default::default() };
        let value = bucket_json(&bucket);
        assert_eq!((&value["target"], &value["min_ack"]), (&json!(2), &json!(1)));
        assert_eq!(setting_rows(&bucket, &value)[2..4], [["copies", "2"], ["min-ack", "1"]]);
        bucket.default_policy = true;
        assert_eq!(setting_rows(&bucket, &value)[2][1], "2 (the default, which rises to 3 as disks join)");
    }

    #[test]
    fn a_public_bucket_is_said_to_be_one() {
        let bucket = |all, some| {
            let name = "photos".into();
            public(&v1::Bucket { name, public: all, public_files: some, ..Default::default() })
        };
        assert!(bucket(true, true).unwrap().contains("photos IS PUBLIC"));
        assert!(bucket(false, true).unwrap().contains("PUBLIC FILES"));
        assert_eq!(bucket(false, false), None);
    }
}
