//! `dfsctl login` and `dfsctl logout`.

use std::path::PathBuf;

use dfs_client::config::login_file;
use dfs_client::{Client, Config, ErrorCode, Session, v1};
use dfsctl_kit::held_revocation;
use serde_json::json;

use crate::{CliError, Context, format, password};

/// Log in with a password or single sign-on. Later commands use the session, and renew it
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl login ann\n  dfsctl login ci --password-file /run/secrets/ci\n  dfsctl login --sso\n\nCommands that use the same dfsctl.toml then use the session and not the API key. It ends after 14 days without\na command. With --sso it ends after a fixed time, by default 12 hours."
)]
pub(crate) struct LoginArgs {
    /// Your name in this cluster [default: the name of the last login]
    name: Option<String>,
    /// A file with the password, `-` for standard input [default: you are asked]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Log in at your identity provider, with a browser on any machine
    #[arg(long, conflicts_with_all = ["name", "password_file"])]
    sso: bool,
    /// Which provider, if the cluster has several
    #[arg(long, value_name = "NAME", requires = "sso", conflicts_with_all = ["name", "password_file"])]
    provider: Option<String>,
    /// Have the provider check again who you are. You may then make keys for five minutes
    #[arg(long, requires = "sso", conflicts_with_all = ["name", "password_file"])]
    reauthenticate: bool,
}

/// End your session, on all servers at once
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl logout\n  dfsctl logout --everywhere     also on your other machines"
)]
pub(crate) struct LogoutArgs {
    /// End all your sessions
    #[arg(long)]
    everywhere: bool,
}

/// The configuration without a session, and where the session of its user is.
fn place(context: &Context) -> Result<(Config, PathBuf), CliError> {
    let file = context.config_file()?;
    let config = context.read_config(&file)?;
    let place = login_file(config.cluster_id, &file).ok_or_else(|| {
        CliError::usage("neither HOME nor XDG_STATE_HOME is set, so the session cannot be saved")
    })?;
    Ok((config, place))
}

async fn with_session(config: &Config, file: &std::path::Path) -> Result<Client, CliError> {
    Ok(Client::connect(Config { session_file: Some(file.to_owned()), ..config.clone() }).await?)
}

pub(crate) async fn login(args: LoginArgs, context: &Context) -> Result<(), CliError> {
    let (config, file) = place(context)?;
    let before = Session::load(&file, config.cluster_id).ok();
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let client = Client::connect(config.clone()).await?;
    let session = match args.sso {
        true => by_provider(args, &client, machine.trim(), context).await?,
        false => by_password(args, &client, machine.trim(), before.as_ref()).await?,
    };
    if before.is_some() {
        // Otherwise a session that nobody can end any more would stay. If this fails, it ends by itself.
        let _ = with_session(&config, &file).await?.log_out(false).await;
    }
    session.store(&file)?;
    let expires = format::time(session.expires_unix_ms);
    let value = json!({ "user": session.user, "session_file": file, "expires_at": expires });
    context.output.result(&value, || format!("you are logged in as {}", session.user))
}

async fn by_password(
    args: LoginArgs,
    client: &Client,
    label: &str,
    before: Option<&Session>,
) -> Result<Session, CliError> {
    let name = match (args.name, before) {
        (Some(name), _) => name,
        (None, Some(before)) => before.user.clone(),
        (None, None) => password::ask("your name", "give it in the command: dfsctl login NAME").await?,
    };
    let prompt = format!("password of {name}");
    let secret = password::read(args.password_file.as_deref(), "--password-file", &prompt).await?;
    client.log_in(&name, &secret, label).await.map_err(|error| {
        CliError::hinted(error, ErrorCode::Unauthenticated, || {
            "an administrator can set a new one: `dfsctl user password NAME`".to_owned()
        })
    })
}

async fn by_provider(
    args: LoginArgs,
    client: &Client,
    label: &str,
    context: &Context,
) -> Result<Session, CliError> {
    let request = v1::BeginOidcRequest {
        provider: args.provider.unwrap_or_default(),
        device: true,
        reauthenticate: args.reauthenticate,
        ..Default::default()
    };
    let begun = client.begin_oidc(request).await.map_err(|error| {
        CliError::hinted(error, ErrorCode::InvalidArgument, || "add --provider NAME".to_owned())
    })?;
    // Also with --quiet: nobody can log in without it.
    if context.output.is_json() {
        eprintln!("{}", json!({ "verification_uri": begun.url, "user_code": begun.user_code }));
    } else {
        let [url, code] = [&begun.url, &begun.user_code].map(|text| format::printable(text));
        eprintln!("open {url} and enter the code {code}");
    }
    context.output.note(format!("waiting for up to {} min", begun.expires_in_ms.div_ceil(60_000)));
    client.wait_for_device_login(&begun, label).await.map_err(|error| {
        CliError::hinted(error, ErrorCode::Unauthenticated, || {
            "if it happens again, show this message to the cluster's operator".to_owned()
        })
    })
}

pub(crate) async fn logout(args: LogoutArgs, context: &Context) -> Result<(), CliError> {
    let (config, file) = place(context)?;
    let session = Session::load(&file, config.cluster_id).ok();
    let client = match (&session, args.everywhere) {
        (Some(_), _) => with_session(&config, &file).await?,
        (None, true) => Client::connect(config).await?,
        (None, false) => {
            let value = json!({ "user": null, "everywhere": false });
            return context.output.result(&value, || "you were not logged in".to_owned());
        }
    };
    match client.log_out(args.everywhere).await {
        // The session has ended already. Others may not have, so with --everywhere this is a failure.
        Err(error) if error.code == ErrorCode::Unauthenticated && !args.everywhere => {}
        ended => held_revocation::warn(ended?.position, context.output),
    }
    Session::remove(&file)?;
    let user = session.map(|session| session.user.clone());
    context
        .output
        .result(&json!({ "user": user, "everywhere": args.everywhere }), || "you are logged out".to_owned())
}
