//! `dfsctl cluster`.

pub(crate) mod approve;
pub mod backup;
mod balance;
mod certificates;
mod check;
mod codes_after_join;
pub(crate) mod content_report;
pub(crate) mod default_redundancy;
mod dropped_writes;
mod end_recovery;
mod fsck;
pub mod health;
pub mod join;
mod recover;
pub mod restore;
pub(crate) mod restore_steps;
pub(crate) mod revived_access;
mod status;
pub mod token;
pub(crate) mod topology;
mod workers;

use clap::Subcommand;
use dfs_client::v1;
use dfsctl_kit::countdown::Countdown;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};

use crate::{CliError, Context, Exit, format, table};

/// Make a cluster, look at it, and change its machines
#[derive(clap::Args, Debug)]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Subcommand, Debug)]
enum ClusterCommand {
    Init(crate::machine::init::InitArgs),
    /// Make, list and remove the tokens with which machines join
    Token {
        #[command(subcommand)]
        command: token::TokenCommand,
    },
    Approve(approve::ApproveArgs),
    /// Health, servers and their versions, and what is stored
    Status,
    /// List what needs an operator, each with its remedy. The exit code is 1 for a problem, and 0 for warnings
    #[command(
        after_help = "Examples:\n  dfsctl cluster check\n  dfsctl cluster check --output json | jq -r '.problems[].code'"
    )]
    Check,
    Fsck(fsck::FsckArgs),
    Balance(balance::BalanceArgs),
    DefaultRedundancy(default_redundancy::DefaultRedundancyArgs),
    Workers(workers::WorkersArgs),
    Backup(backup::BackupArgs),
    /// Schedule backups on this machine, and list and end schedules
    BackupSchedule {
        #[command(subcommand)]
        command: backup::ScheduleCommand,
    },
    Restore(restore::RestoreArgs),
    Recover(recover::RecoverArgs),
    EndRecovery(end_recovery::EndRecoveryArgs),
    /// List, add and remove metadata servers
    Members {
        #[command(subcommand)]
        command: MembersCommand,
    },
    /// See which certificates servers use, and revoke stolen ones
    Certificates {
        #[command(subcommand)]
        command: certificates::CertificatesCommand,
    },
    /// Show the feature level: which new features the cluster may use
    ///
    /// A new release may bring features that older metadata servers do not know. They can be used after the level
    /// was raised. Do that when all servers run the new release. It cannot be undone.
    #[command(
        after_help = "Examples: dfsctl cluster feature-level            (the level, and the highest that all support)\n          dfsctl cluster feature-level raise      (after all metadata servers were upgraded)"
    )]
    FeatureLevel {
        #[command(subcommand)]
        command: Option<FeatureLevelCommand>,
    },
    /// Show, forbid or allow public buckets, which everybody can use without a credential
    ///
    /// `forbid` closes all public buckets and files at once, and nobody can open new ones. `allow` opens again what its
    /// owners have opened.
    #[command(
        after_help = "Examples: dfsctl cluster public-access            (what holds now)\n          dfsctl cluster public-access forbid"
    )]
    PublicAccess {
        #[command(subcommand)]
        command: Option<PublicAccessCommand>,
    },
    /// Show or choose whether public ACLs count in new buckets
    ///
    /// By default a new bucket ignores ACLs such as `public-read` until its owner runs `dfsctl bucket public-acls NAME allow`. This
    /// command changes no bucket that exists.
    #[command(after_help = "Examples:\n  dfsctl cluster public-acls\n  dfsctl cluster public-acls allow")]
    PublicAcls {
        #[arg(value_parser = ["allow", "ignore"])]
        setting: Option<String>,
    },
}

#[derive(Clone, Copy, Subcommand, Debug)]
enum PublicAccessCommand {
    /// Nobody may do anything without a credential
    #[command(after_help = "Example: dfsctl cluster public-access forbid")]
    Forbid,
    /// Owners may make buckets and files public. This is how a new cluster begins
    #[command(after_help = "Example: dfsctl cluster public-access allow")]
    Allow,
}

#[derive(Subcommand, Debug)]
enum FeatureLevelCommand {
    /// Raise it by one, if every metadata server supports that. This cannot be undone
    #[command(after_help = "Example: dfsctl cluster feature-level raise")]
    Raise(Countdown),
}

#[derive(Subcommand, Debug)]
enum MembersCommand {
    /// List metadata servers
    Ls,
    /// Add a new metadata server, or one that lost its disk. It must run already
    ///
    /// It gets the whole metadata first. With millions of files that takes minutes.
    #[command(
        after_help = "Example: dfsctl cluster members add m2            (m2's disk was replaced)\n         dfsctl cluster members add m4 10.0.0.4:8080"
    )]
    Add {
        name: String,
        /// HOST:PORT; not needed for a member that lost its disk
        address: Option<String>,
    },
    /// Take a metadata server out for good. Stop it afterwards
    ///
    /// Its certificate still counts. If somebody else could have its key, revoke it with `dfsctl cluster certificates`.
    #[command(
        after_help = "Example: dfsctl cluster members remove m3\n         dfsctl cluster members remove m3 --discard-newer    (m1 and m2 were put back on purpose)"
    )]
    Remove {
        name: String,
        /// After the others went back in time: give up the writes that only this one has
        #[arg(long)]
        discard_newer: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
}

pub async fn run(args: ClusterArgs, context: &Context) -> Result<(), CliError> {
    if let ClusterCommand::Init(args) = args.command {
        return crate::machine::init::run(args, context).await;
    }
    // A drill needs no cluster, and a schedule has its own configuration.
    if let ClusterCommand::Backup(args) = args.command {
        return backup::run(args, context).await;
    }
    if let ClusterCommand::BackupSchedule { command } = args.command {
        return backup::run_schedule(command, context).await;
    }
    if let ClusterCommand::Restore(args) = &args.command
        && args.list
    {
        return restore::list(args, context).await;
    }
    let client = context.client().await?;
    match args.command {
        ClusterCommand::Init(_) => unreachable!("it has no cluster to connect to, and ran above"),
        ClusterCommand::Token { command } => token::run(command, &client, context).await,
        ClusterCommand::Approve(args) => approve::run(args, &client, context).await,
        ClusterCommand::Fsck(args) => fsck::run(args, context).await,
        ClusterCommand::Balance(args) => balance::run(args, &client, context).await,
        ClusterCommand::DefaultRedundancy(args) => default_redundancy::run(args, &client, context).await,
        ClusterCommand::Workers(args) => workers::run(args, &client, context).await,
        ClusterCommand::Backup(_) | ClusterCommand::BackupSchedule { .. } => unreachable!("they ran above"),
        ClusterCommand::Restore(args) => restore::run(args, context).await,
        ClusterCommand::Recover(args) => recover::run(args, context).await,
        ClusterCommand::EndRecovery(args) => end_recovery::run(args, context).await,
        ClusterCommand::Status => status::run(&client, context).await,
        ClusterCommand::Check => check::run(&client, context).await,
        ClusterCommand::FeatureLevel { command } => {
            let mut status = client.status().await?;
            if let Some(FeatureLevelCommand::Raise(countdown)) = command {
                let next = status.feature_level.saturating_add(1);
                if status.feature_level_supported == status.feature_level {
                    let message = format!(
                        "the cluster is at feature level {}, the highest that all its metadata servers support",
                        status.feature_level
                    );
                    return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) });
                }
                let plan = format!(
                    "This will raise the feature level to {next}. Older releases cannot run the cluster then."
                );
                countdown.announce(context, &plan).await?;
                status.feature_level = client.raise_feature_level(next).await?.level;
            }
            let value = json!({
                "feature_level": status.feature_level,
                "feature_level_supported": status.feature_level_supported,
            });
            context.output.result(&value, || level(&status))
        }
        ClusterCommand::PublicAccess { command } => {
            let forbidden = match command {
                Some(command) => {
                    let forbid = matches!(command, PublicAccessCommand::Forbid);
                    held_revocation::warn(client.forbid_strangers(forbid).await?.position, context.output);
                    forbid
                }
                None => client.status().await?.strangers_forbidden,
            };
            let value = json!({ "public_access": !forbidden });
            context.output.result(&value, || public_access(forbidden).to_owned())
        }
        ClusterCommand::PublicAcls { setting } => {
            if let Some(setting) = setting {
                client.set_public_acls("", setting == "allow").await?;
            }
            let allowed = client.status().await?.allows_public_acls;
            let word = if allowed { "allowed" } else { "ignored" };
            context.output.result(&json!({ "public_acls": allowed }), || {
                format!("public ACLs are {word} in new buckets")
            })
        }
        ClusterCommand::Certificates { command } => certificates::run(command, &client, context).await,
        ClusterCommand::Members { command } => {
            let answer = match command {
                MembersCommand::Ls => client.members().await?,
                MembersCommand::Add { name, address } => {
                    context.set_interrupt_message(join::interrupted(&name));
                    join::take_in(&client, &name, address.as_deref().unwrap_or(""), context.output).await?
                }
                MembersCommand::Remove { name, discard_newer: true, countdown } => {
                    dropped_writes::give_up_member(&client, &name, countdown, context).await?
                }
                MembersCommand::Remove { name, countdown, .. } => {
                    if let Some(plan) = join::removal_plan(&client.members().await?.members, &name) {
                        countdown.announce(context, &plan).await?;
                    }
                    client.remove_member(&name).await.map_err(join::with_hint)?
                }
            };
            let value = json!({ "members": answer.members.iter().map(member_json).collect::<Vec<_>>() });
            let rollback = match answer.members.iter().any(|member| member.lagging) {
                true => client.status().await.ok().and_then(|status| status.rollback),
                false => None,
            };
            context.output.result(&value, || members(&answer.members, rollback.as_ref()))
        }
    }
}

pub(super) fn public_access(forbidden: bool) -> &'static str {
    if forbidden {
        "forbidden: nobody may do anything without a credential"
    } else {
        "allowed: owners can make buckets public"
    }
}

pub(super) fn level(status: &v1::ClusterStatusResponse) -> String {
    let level = status.feature_level;
    match status.feature_level_supported {
        0 => format!(
            "{level} (a metadata server does not answer, so the highest level that all support is not known)"
        ),
        most if most > level => format!("{level} (all metadata servers support up to {most})"),
        most => format!("{level} (the highest that all metadata servers support is {most})"),
    }
}

fn disk(member: &v1::Member) -> String {
    match &member.disk {
        None => "-".to_owned(),
        Some(room) if room.free < room.reserve => {
            format!("{} free: SHORT, reserve {}", format::size(room.free), format::size(room.reserve))
        }
        Some(room) => format!("{} free", format::size(room.free)),
    }
}

pub(super) fn members(members: &[v1::Member], rollback: Option<&v1::Rollback>) -> String {
    let is_ahead = |name: &str| rollback.is_some_and(|now| now.ahead.iter().any(|fork| fork.member == name));
    let header = ["MEMBER", "ROLE", "ADDRESS", "APPLIED", "REACHABLE", "DISK", "RAFT ID", "VERSION"];
    let less = ["RAFT ID", "APPLIED", "ADDRESS", "DISK"];
    let row = |member: &v1::Member| {
        [
            member.name.clone(),
            match &member.state_transfer {
                Some(of) => {
                    format!(
                        "learner: has {} of {}",
                        format::size(of.received_bytes),
                        format::size(of.total_bytes)
                    )
                }
                None if member.write_stalled_ms > 0 => {
                    format!("{}: disk hangs", admin_json::member_role(member))
                }
                None if is_ahead(&member.name) => format!("{}: ahead", admin_json::member_role(member)),
                None if member.lagging => format!("{}: lags", admin_json::member_role(member)),
                None => admin_json::member_role(member).to_owned(),
            },
            member.address.clone(),
            if member.applied_index == 0 { "-".to_owned() } else { member.applied_index.to_string() },
            if member.reachable { "yes" } else { "no" }.to_owned(),
            disk(member),
            format!("{:016x}", member.raft_id),
            crate::node::shown_version(&cluster_health::member_version(member), member.program_replaced),
        ]
    };
    let mut text = table::table(header, &less, members.iter().map(row));
    for member in members.iter().filter(|member| member.waits_to_be_added) {
        let name = &member.name;
        text += &format!(
            "\n\n{name} runs with an empty disk and takes no part: it waits for `dfsctl cluster members add {name}`"
        );
    }
    text
}

pub(super) fn member_json(member: &v1::Member) -> Value {
    json!(admin_json::Member::new(member, admin_json::Dialect::Dfsctl))
}
