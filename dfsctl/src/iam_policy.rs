//! `dfsctl policy`: IAM policies of users and groups. Each command can be repeated, so a script can describe the wanted state.

use std::path::{Path, PathBuf};

use admin_json::{Dialect, IamPolicy};
use clap::Subcommand;
use dfs_client::v1::preview_change_request::Change;
use dfs_client::{Client, ErrorCode, IamPolicyOptions, PolicyReach, v1};
use dfsctl_kit::held_revocation;
use serde_json::json;

use crate::lost_links::SideEffects;
use crate::{CliError, Context, blocking, format, table, text_file};

/// Write IAM policies, and attach them to users and groups
#[derive(clap::Args, Debug)]
pub(crate) struct PolicyArgs {
    #[command(subcommand)]
    command: PolicyCommand,
}

#[derive(Subcommand, Debug)]
enum PolicyCommand {
    /// Create a policy, or replace its document. That changes the rights of all who have it at once
    #[command(after_help = "\
Examples:
  dfsctl policy put uploads uploads.json
  dfsctl policy put uploads uploads.json --owner ann

A policy's Allows reach only the buckets of its owner, also those that are created later. Its Denies hold in all buckets.")]
    Put {
        name: String,
        /// The document in JSON, `-` for standard input
        file: PathBuf,
        /// Whose buckets the Allows reach [default: as before; you, for a new policy]
        #[arg(long, value_name = "USER")]
        owner: Option<String>,
        /// Let an imported policy reach all buckets of its owner, and not only the imported and later ones
        #[arg(long)]
        all_buckets: bool,
    },
    /// Show a policy with its document, and who has it
    #[command(after_help = "\
Examples:
  dfsctl policy show uploads
  dfsctl policy show uploads --output json | jq -r .document > uploads.json")]
    Show { name: String },
    /// List policies
    #[command(visible_alias = "list", after_help = "Examples:\n  dfsctl policy ls")]
    Ls,
    /// Remove a policy that is not attached
    #[command(visible_alias = "remove", after_help = "Examples:\n  dfsctl policy rm uploads")]
    Rm { name: String },
    /// Give a policy to a user or a group. Each can have 10
    #[command(
        after_help = "Examples:\n  dfsctl policy attach uploads app\n  dfsctl policy attach uploads editors"
    )]
    Attach {
        name: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
    },
    /// Take a policy from a user or a group. Its Denies end too
    #[command(after_help = "Examples:\n  dfsctl policy detach uploads app")]
    Detach {
        name: String,
        #[arg(value_name = "USER|GROUP")]
        with: String,
        /// Detach it even if the user keeps the policy through a group
        #[arg(long)]
        allow_inherited: bool,
    },
}

pub(crate) async fn run(args: PolicyArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        PolicyCommand::Put { name, file, owner, all_buckets } => {
            let document = blocking(move || read(&file)).await??;
            let reach = if all_buckets { PolicyReach::AllBuckets } else { PolicyReach::Unchanged };
            let options = IamPolicyOptions { owner: owner.unwrap_or_default(), reach };
            let request = v1::PutIamPolicyRequest {
                name: name.clone(),
                document: document.clone(),
                owner: options.owner.clone(),
                all_buckets,
                ..Default::default()
            };
            let effects = SideEffects::of(&client, Change::PutIamPolicy(request)).await;
            let policy = client.put_iam_policy(&name, &document, &options).await?;
            policy.warnings.iter().for_each(|warning| context.output.warning(warning));
            held_revocation::warn(policy.position, context.output);
            let mut value = json!(IamPolicy::new(&policy, Dialect::Dfsctl));
            value["ended_links"] = effects.name_ended(context.output)?;
            context
                .output
                .result(&value, || format!("{name} is stored. Its Allows reach {}", reach_of(&policy)))
        }
        PolicyCommand::Show { name } => {
            let policy = client.iam_policy(&name).await?;
            policy.warnings.iter().for_each(|warning| context.output.warning(warning));
            context.output.result(&IamPolicy::new(&policy, Dialect::Dfsctl), || {
                let fields = table::fields([
                    ["name".to_owned(), policy.name.clone()],
                    ["reaches".to_owned(), reach_of(&policy)],
                    ["attached to".to_owned(), holders(&policy)],
                    ["changed".to_owned(), format::time(policy.changed_unix_ms)],
                ]);
                let lines =
                    policy.document.lines().map(|line| format::printable(&line.replace('\t', "    ")));
                format!("{fields}\n\n{}", lines.collect::<Vec<_>>().join("\n"))
            })
        }
        PolicyCommand::Ls => {
            let policies = client.iam_policies().await?;
            let all: Vec<_> = policies.iter().map(|policy| IamPolicy::new(policy, Dialect::Dfsctl)).collect();
            context.output.result(&json!({ "policies": all }), || {
                let row = |policy: &v1::IamPolicyInfo| {
                    let amount = if policy.only.is_some() { "some" } else { "all" };
                    [
                        policy.name.clone(),
                        format!("{amount} buckets of {}", policy.owner_name),
                        holders(policy),
                    ]
                };
                table::table(["NAME", "REACHES", "ATTACHED TO"], &[], policies.iter().map(row))
            })
        }
        PolicyCommand::Rm { name } => {
            let removed = match client.delete_iam_policy(&name).await {
                Err(error) if error.code == ErrorCode::NotFound => false,
                done => done.map(|_| true)?,
            };
            context.output.result(&json!({ "name": name, "removed": removed }), || match removed {
                true => format!("{name} is removed"),
                false => format::printable(&format!("there is no policy {name}")),
            })
        }
        PolicyCommand::Attach { name, with } => attach(&client, &name, &with, true, context).await,
        PolicyCommand::Detach { name, with, allow_inherited } => {
            if !allow_inherited {
                refuse_inherited(&client, &name, &with).await?;
            }
            attach(&client, &name, &with, false, context).await
        }
    }
}

pub(crate) fn read(file: &Path) -> Result<String, CliError> {
    Ok(text_file::read_not_blank(crate::rule_file::path_of(file), "a policy in JSON")?.to_string())
}

/// Whoever detaches a policy means that its rights end.
async fn refuse_inherited(client: &Client, name: &str, with: &str) -> Result<(), CliError> {
    let holder = match client.principal(with).await {
        // The refusal that counts, also for the audit log, is that of the change.
        Err(error) if !error.is_retryable() => return Ok(()),
        holder => holder?,
    };
    for group in &holder.groups {
        let found = match client.principal(group).await {
            Err(error) if !error.is_retryable() => continue,
            found => found?,
        };
        if found.policies.iter().any(|policy| policy == name) {
            let message = format!(
                "nothing was changed, because {with} would still have {name} through the group {group}"
            );
            return Err(CliError::failed(message).with_hint(format!(
                "run `dfsctl group leave {group} {with}` first. If {with} is to keep the policy, add --allow-inherited"
            )));
        }
    }
    Ok(())
}

async fn attach(
    client: &Client,
    name: &str,
    with: &str,
    attached: bool,
    context: &Context,
) -> Result<(), CliError> {
    // A Deny only suspends links, so an attachment ends none.
    let detaching = v1::SetAssigneesRequest {
        policy_name: name.to_owned(),
        remove_names: vec![with.to_owned()],
        ..Default::default()
    };
    let effects =
        if attached { None } else { Some(SideEffects::of(client, Change::SetAssignees(detaching)).await) };
    let holder = client.attach_iam_policy(name, with, attached).await?;
    held_revocation::warn(holder.position, context.output);
    let ended = effects.map_or_else(|| Ok(json!([])), |effects| effects.name_ended(context.output))?;
    let policy = client.iam_policy(name).await?;
    if attached {
        policy.warnings.iter().for_each(|warning| context.output.warning(warning));
    }
    let value = json!({
        "name": name,
        "with": holder.name,
        "attached": attached,
        "policies": holder.policies,
        "ended_links": ended,
    });
    context.output.result(&value, || match attached {
        true => format!("{name} is attached to {with}. Its Allows reach {}", reach_of(&policy)),
        false => format!("{name} is now detached from {with}"),
    })
}

fn reach_of(policy: &v1::IamPolicyInfo) -> String {
    let owner = &policy.owner_name;
    match policy.only.as_ref().map(|only| only.buckets.join(", ")) {
        None => format!("the buckets of {owner}"),
        Some(names) if names.is_empty() => {
            format!("the buckets of {owner} that are created after it is attached")
        }
        Some(names) => {
            format!("these buckets of {owner}: {names}, and those that are created after it is attached")
        }
    }
}

fn holders(policy: &v1::IamPolicyInfo) -> String {
    let groups = policy.groups.iter().map(|group| format!("{group} (group)"));
    let more = policy.more_attachments.then(|| "and more".to_owned());
    let all: Vec<_> = policy.users.iter().cloned().chain(groups).chain(more).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(", ") }
}
