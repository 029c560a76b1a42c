//! `dfsctl user` and `dfsctl group`. The .proto files call both of them principals.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};
use dfs_client::v1::preview_change_request::Change;
use dfs_client::{Client, v1};
use dfsctl_kit::countdown::Countdown;
use dfsctl_kit::held_revocation;
use serde_json::{Value, json};

use crate::key_file::KeyFile;
use crate::lost_links::SideEffects;
use crate::{CliError, Context, format, invitation, password, quota, table};

/// Make, show, change and remove users
#[derive(clap::Args, Debug)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Subcommand, Debug)]
enum UserCommand {
    /// Make a user. The API key is written to a file and not printed
    Add {
        name: String,
        #[arg(long, value_enum, default_value_t = Role::User)]
        role: Role,
        /// The user owns no bucket, and creates one only where a policy allows it
        #[arg(long)]
        managed: bool,
        /// The file for the key, which must not exist yet [default: NAME.key]
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Print a link to the console with which a user chooses a password. It works once, and replaces the user's last one
    Invite(invitation::InviteArgs),
    /// Revoke a user's invitation link. The user and the home bucket stay
    Uninvite { name: String },
    /// List users
    Ls,
    /// Show a user with groups, policies and API keys
    Show { name: String },
    /// Change the role of a user, or whether the user is managed
    Set {
        name: String,
        #[arg(long, value_enum, required_unless_present = "managed")]
        role: Option<Role>,
        /// A managed user owns no bucket, and creates one only where a policy allows it
        #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new())]
        #[arg(hide_possible_values = true)]
        managed: Option<bool>,
    },
    /// Lock a user out at once. Files, buckets and keys stay
    Disable { name: String },
    /// Let a disabled user in again
    Enable { name: String },
    /// Remove a user with all API keys. Buckets must be given to somebody else first
    Rm {
        name: String,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// Set the password with which a user logs in. The user's sessions on other machines end
    Password {
        /// The user whose password it is, if not yours (administrators only)
        name: Option<String>,
        /// A file with the new password, `-` for standard input [default: you are asked]
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// A file with your present password. It is needed if you are logged in with it, or use an API key with an
        /// expiry date
        #[arg(long, value_name = "FILE")]
        current_password_file: Option<PathBuf>,
    },
    /// Let an existing user log in with single sign-on. The user's password and sessions end; files and keys stay
    Link {
        name: String,
        /// The user's `sub` at the provider. A refused login shows it
        #[arg(long, allow_hyphen_values = true)]
        subject: String,
        /// Which provider, if the cluster has several
        #[arg(long, value_name = "NAME")]
        provider: Option<String>,
    },
    /// End single sign-on for a user, with the sessions, groups and role that it gave
    Unlink { name: String },
    /// Show who you are, and by which credential
    Whoami,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Role {
    /// May do everything
    Admin,
    /// Has buckets, and uses those that are shared
    User,
    /// Reads what is shared
    Readonly,
}

impl From<Role> for v1::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Admin => Self::Admin,
            Role::User => Self::User,
            Role::Readonly => Self::Readonly,
        }
    }
}

pub(crate) async fn run(args: UserArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        UserCommand::Add { name, role, managed, key_file } => {
            let file = KeyFile::create(key_file.unwrap_or_else(|| PathBuf::from(format!("{name}.key"))))?;
            let mut user = client.create_principal(&name, role.into()).await?;
            if managed {
                manage_new_user(&client, &name, context).await?;
                user.managed = true;
            }
            let path = file.write(&user.api_key)?;
            let mut value = user_json(&user);
            value["key_file"] = json!(path);
            context.output.result(&value, || {
                format!(
                    "{name}: the API key is in {} (name it as api_key_file in a dfsctl.toml)",
                    path.display()
                )
            })
        }
        UserCommand::Invite(args) => invitation::invite(args, &client, context).await,
        UserCommand::Uninvite { name } => invitation::uninvite(&name, &client, context).await,
        UserCommand::Ls => {
            let users: Vec<_> = client.principals().await?.into_iter().filter(|user| !user.group).collect();
            let value = json!({ "users": users.iter().map(user_json).collect::<Vec<_>>() });
            context.output.result(&value, || {
                let row = |user: &v1::PrincipalInfo| {
                    let size = user.usage.as_ref().map_or_else(|| "-".to_owned(), quota::size);
                    let (role, state) = (role_text(user), state(user).to_owned());
                    [user.name.clone(), role, state, size, user.groups.join(", "), user.policies.join(", ")]
                };
                let header = ["NAME", "ROLE", "STATE", "SIZE", "GROUPS", "POLICIES"];
                table::table(header, &["POLICIES", "GROUPS", "SIZE"], users.iter().map(row))
            })
        }
        UserCommand::Show { name } => show(&client, &client.principal(&name).await?, context).await,
        UserCommand::Set { name, role, managed } => {
            show(&client, &set(&client, name, role.map(v1::Role::from), managed, context).await?, context)
                .await
        }
        UserCommand::Disable { name } => {
            let user = client.set_principal(&name, None, Some(true)).await?;
            held_revocation::warn(user.position, context.output);
            context.output.result(&user_json(&user), || {
                format!("{name} is locked out. What chunk servers were allowed to send before ends within a minute")
            })
        }
        UserCommand::Enable { name } => {
            let user = client.set_principal(&name, None, Some(false)).await?;
            context.output.result(&user_json(&user), || format!("{name} may use the cluster again"))
        }
        UserCommand::Rm { name, countdown } => remove(&client, &name, countdown, context).await,
        UserCommand::Password { name, password_file, current_password_file } => {
            let caller = client.who_am_i().await?;
            let name = name.unwrap_or_else(|| caller.name.clone());
            if caller.name == name && !caller.oidc_issuer.is_empty() {
                return Err(CliError::usage("you use single sign-on: change your password at the provider"));
            }
            let ends = caller.by_login || caller.credential_expires_unix_ms != 0;
            let file = current_password_file.as_deref();
            let current = match ends && caller.name == name {
                true => password::read(file, "--current-password-file", "your present password").await?,
                false => Default::default(),
            };
            let new =
                password::read_new(password_file.as_deref(), &format!("new password of {name}")).await?;
            let done = client.set_password(&name, &new, &current).await?;
            context.output.result(&json!({ "name": name, "position": done.position }), || {
                format!("{name} has a new password")
            })
        }
        UserCommand::Link { name, subject, provider } => {
            let user = client.link_identity(&name, &provider.unwrap_or_default(), subject.trim()).await?;
            show(&client, &user, context).await
        }
        UserCommand::Unlink { name } => show(&client, &client.unlink_identity(&name).await?, context).await,
        UserCommand::Whoami => whoami(&client, context).await,
    }
}

/// Only the two together need feature level 13.
async fn set(
    client: &Client,
    name: String,
    role: Option<v1::Role>,
    managed: Option<bool>,
    context: &Context,
) -> Result<v1::PrincipalInfo, CliError> {
    let Some(role) = role else {
        return Ok(client.set_managed_user(&name, managed == Some(true), None).await?);
    };
    let (effects, user) = if managed.is_some() {
        let request = v1::SetRightsRequest { name, role: role.into(), managed, ..Default::default() };
        (SideEffects::of(client, Change::SetRights(request.clone())).await, client.set_rights(request).await?)
    } else {
        let request = v1::SetPrincipalRequest { name: name.clone(), role: role.into(), ..Default::default() };
        let effects = SideEffects::of(client, Change::SetPrincipal(request)).await;
        (effects, client.set_principal(&name, Some(role), None).await?)
    };
    effects.name_ended(context.output)?;
    Ok(user)
}

/// If that fails the user goes again, so that the command can be repeated. Nobody has seen the user's key yet.
async fn manage_new_user(client: &Client, name: &str, context: &Context) -> Result<(), CliError> {
    let Err(error) = client.set_managed_user(name, true, None).await else { return Ok(()) };
    if client.remove_principal(name).await.is_err() {
        context
            .output
            .warning(format!("{name} exists, and its API key is lost: run `dfsctl user rm {name}`"));
    }
    Err(error.into())
}

async fn whoami(client: &Client, context: &Context) -> Result<(), CliError> {
    let user = client.who_am_i().await?;
    let expires =
        (user.credential_expires_unix_ms != 0).then(|| format::time(user.credential_expires_unix_ms));
    let mut value = user_json(&user);
    value["logged_in"] = json!(user.by_login);
    value["credential_id"] = json!(format::id(&user.credential_id));
    value["credential_expires_at"] = json!(expires);
    context.output.result(&value, || {
        let known = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        let kind = if user.by_login { "a login" } else { "an API key" };
        let label = match user.credential_label.as_str() {
            "" => String::new(),
            label => format!(" ({label})"),
        };
        let end = expires.map_or_else(String::new, |time| format!(", until {time}"));
        table::fields([
            ["name".to_owned(), user.name.clone()],
            ["role".to_owned(), role_text(&user)],
            ["groups".to_owned(), known(user.groups.join(", "))],
            ["by".to_owned(), format!("{kind}{label}{end}")],
            ["id".to_owned(), format::id(&user.principal_id)],
        ])
    })
}

async fn remove(
    client: &Client,
    name: &str,
    countdown: Countdown,
    context: &Context,
) -> Result<(), CliError> {
    let mut effects = None;
    let plan = match client.principal(name).await {
        Ok(found) if found.group => {
            let request = v1::RemovePrincipalRequest { name: name.to_owned(), ..Default::default() };
            let mut lines =
                effects.insert(SideEffects::of(client, Change::RemovePrincipal(request)).await).plan();
            lines.insert(0, format!("This will remove the group {name}, and end what is shared with it."));
            lines.join("\n")
        }
        Ok(_) => {
            format!("This will remove the user {name} with all keys, and end what is shared with that user.")
        }
        // The refusal that counts, also for the audit log, is that of the removal.
        Err(error) if !error.is_retryable() => String::new(),
        Err(error) => return Err(error.into()),
    };
    if !plan.is_empty() {
        countdown.announce(context, &plan).await?;
    }
    let done = client.remove_principal(name).await?;
    if let Some(effects) = effects {
        effects.name_ended(context.output)?;
    }
    held_revocation::warn(done.position, context.output);
    context
        .output
        .result(&json!({ "name": name, "position": done.position }), || format!("{name} is removed"))
}

async fn show(client: &Client, user: &v1::PrincipalInfo, context: &Context) -> Result<(), CliError> {
    // A restricted key may not look at keys. The rest is shown all the same.
    let keys = client.api_keys(&user.name).await.ok();
    let mut value = user_json(user);
    value["api_keys"] = json!(keys.as_ref().map(Vec::len));
    let invited = user.invitation.as_ref().map(|invitation| format::time(invitation.expires_unix_ms));
    value["invitation_expires_at"] = json!(invited);
    context.output.result(&value, || {
        let known = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        let keys =
            keys.map_or_else(|| "-".to_owned(), |keys| format!("{}, see dfsctl apikey ls", keys.len()));
        let mut rows = vec![
            ["name".to_owned(), user.name.clone()],
            ["role".to_owned(), role_text(user)],
            ["state".to_owned(), state(user).to_owned()],
            ["groups".to_owned(), known(user.groups.join(", "))],
            ["policies".to_owned(), known(user.policies.join(", "))],
            ["api keys".to_owned(), keys],
            ["created".to_owned(), format::time(user.created_unix_ms)],
            ["id".to_owned(), format::id(&user.principal_id)],
        ];
        if !user.oidc_issuer.is_empty() {
            let identity = format!("{} at {}", user.oidc_subject, user.oidc_issuer);
            rows.push(["identity".to_owned(), format::printable(&identity)]);
        }
        rows.extend(invited.map(|end| ["invited".to_owned(), format!("until {end}")]));
        rows.extend(quota::fields(user.usage.as_ref()));
        table::fields(rows)
    })
}

fn role(user: &v1::PrincipalInfo) -> &'static str {
    match v1::Role::try_from(user.role) {
        Ok(v1::Role::Admin) => "admin",
        Ok(v1::Role::User) => "user",
        Ok(v1::Role::Readonly) => "readonly",
        Ok(v1::Role::Unspecified) | Err(_) => "unknown",
    }
}

fn role_text(user: &v1::PrincipalInfo) -> String {
    format!("{}{}", role(user), if user.managed { " (managed)" } else { "" })
}

fn state(user: &v1::PrincipalInfo) -> &'static str {
    if user.disabled { "disabled" } else { "active" }
}

fn user_json(user: &v1::PrincipalInfo) -> Value {
    let identity = (!user.oidc_issuer.is_empty())
        .then(|| json!({ "issuer": user.oidc_issuer, "subject": user.oidc_subject }));
    json!({
        "principal_id": format::id(&user.principal_id),
        "name": user.name,
        "role": role(user),
        "disabled": user.disabled,
        "managed": user.managed,
        "groups": user.groups,
        "policies": user.policies,
        "identity": identity,
        "created_at": format::time(user.created_unix_ms),
        "usage": user.usage.as_ref().map(quota::usage_json),
    })
}

/// Make groups of users. A bucket can be shared with a group as with one user
#[derive(clap::Args, Debug)]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Subcommand, Debug)]
enum GroupCommand {
    /// Make a group
    Add { name: String },
    /// List groups and who is in them
    Ls,
    /// Put users into a group
    Join {
        group: String,
        #[arg(required = true, value_name = "USER")]
        users: Vec<String>,
    },
    /// Take users out of a group
    Leave {
        group: String,
        #[arg(required = true, value_name = "USER")]
        users: Vec<String>,
    },
    /// Remove a group. Its users stay, and lose what was shared with the group
    Rm {
        name: String,
        #[command(flatten)]
        countdown: Countdown,
    },
}

pub(crate) async fn run_group(args: GroupArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    match args.command {
        GroupCommand::Add { name } => {
            let group = client.create_group(&name).await?;
            context.output.result(&group_json(&group, &[]), || {
                format!("{name} is made. Put users into it with `dfsctl group join {name} USER`")
            })
        }
        GroupCommand::Ls => {
            let all = client.principals().await?;
            let members = |group: &v1::PrincipalInfo| -> Vec<String> {
                let inside = all.iter().filter(|user| user.groups.contains(&group.name));
                inside.map(|user| user.name.clone()).collect()
            };
            let groups: Vec<_> = all.iter().filter(|one| one.group).map(|one| (one, members(one))).collect();
            let value = json!({
                "groups": groups.iter().map(|(group, users)| group_json(group, users)).collect::<Vec<_>>()
            });
            context.output.result(&value, || {
                let rows = groups
                    .iter()
                    .map(|(group, users)| [group.name.clone(), users.join(", "), group.policies.join(", ")]);
                table::table(["NAME", "USERS", "POLICIES"], &[], rows)
            })
        }
        GroupCommand::Join { group, users } => change(&client, &group, &users, true, context).await,
        GroupCommand::Leave { group, users } => change(&client, &group, &users, false, context).await,
        GroupCommand::Rm { name, countdown } => remove(&client, &name, countdown, context).await,
    }
}

async fn change(
    client: &Client,
    group: &str,
    users: &[String],
    member: bool,
    context: &Context,
) -> Result<(), CliError> {
    for user in users {
        let leaving = v1::SetAssigneesRequest {
            group: group.to_owned(),
            remove_names: vec![user.clone()],
            ..Default::default()
        };
        let effects =
            if member { None } else { Some(SideEffects::of(client, Change::SetAssignees(leaving)).await) };
        let done = client.set_membership(group, user, member).await?;
        if let Some(effects) = effects {
            effects.name_ended(context.output)?;
        }
        held_revocation::warn(done.position, context.output);
    }
    let word = if member { "in the group" } else { "no longer in the group" };
    let value = json!({ "group": group, "users": users, "member": member });
    context.output.result(&value, || format!("{word} {group}: {}", users.join(", ")))
}

fn group_json(group: &v1::PrincipalInfo, users: &[String]) -> Value {
    json!({
        "principal_id": format::id(&group.principal_id),
        "name": group.name,
        "users": users,
        "policies": group.policies,
        "created_at": format::time(group.created_unix_ms),
    })
}
