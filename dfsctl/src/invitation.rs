//! `dfsctl user invite` and `dfsctl user uninvite`: links to the console with which people choose their password.

use dfs_client::{Client, DfsError, ErrorCode, InvitationOptions};
use dfsctl_kit::expiry::Expiry;
use dfsctl_kit::held_revocation;
use serde_json::json;

use crate::user::Role;
use crate::{CliError, Context, format};

#[derive(clap::Args, Debug)]
pub(crate) struct InviteArgs {
    name: String,
    /// The address at which people reach the console: a gateway's `console_url`
    #[arg(long, value_name = "URL", value_parser = console_origin)]
    console: String,
    /// Make the user, without an API key
    #[arg(long)]
    new: bool,
    /// With --new: the user's role [default: user]
    #[arg(long, value_enum, requires = "new")]
    role: Option<Role>,
    /// With --new: also make a bucket that the user owns, named after the user
    #[arg(long, requires = "new")]
    home_bucket: bool,
    /// Let the link replace a password that the user has. That password works until the link is used
    #[arg(long, conflicts_with = "new")]
    reset: bool,
    /// How long the link is good, or until which date; at most 90d [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    expires: Option<Expiry>,
}

pub(crate) async fn invite(args: InviteArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let options = InvitationOptions {
        new_user: args.new.then(|| args.role.unwrap_or(Role::User).into()),
        home_bucket: args.home_bucket,
        reset: args.reset,
        lifetime_ms: args.expires.map_or(0, Expiry::lifetime_ms),
    };
    let name = &args.name;
    let made = client.invite_user(name, &options).await.map_err(|error| match error.code {
        ErrorCode::PrincipalNotFound => CliError::from(error).with_hint("--new makes the user"),
        _ => error.into(),
    })?;
    let (url, end) = (format!("{}{}", args.console, made.url_path), format::time(made.expires_unix_ms));
    let home = Some(made.home_bucket).filter(|bucket| !bucket.is_empty());
    let value = json!({ "name": name, "url": url, "expires_at": end, "home_bucket": home });
    context.output.result(&value, || url.clone())?;
    if let Some(home) = home {
        context.output.note(format!("{name} owns the new bucket {home}"));
    }
    context.output.note(format!(
        "whoever has the link can log in as {name}. It works once, until {end}; `dfsctl user uninvite {name}` revokes it"
    ));
    Ok(())
}

pub(crate) async fn uninvite(name: &str, client: &Client, context: &Context) -> Result<(), CliError> {
    let Some(invitation) = client.principal(name).await?.invitation else {
        let error = DfsError::new(ErrorCode::NotFound, format!("{name} has no open invitation"));
        return Err(CliError::from(error)
            .with_hint(format!("if the wrong person has used it: `dfsctl user disable {name}`")));
    };
    let done = client.revoke_api_key(&invitation.credential_id).await?;
    held_revocation::warn(done.position, context.output);
    let value = json!({ "name": name, "position": done.position });
    context.output.result(&value, || format!("the invitation of {name} is revoked"))
}

fn lifetime(text: &str) -> Result<Expiry, String> {
    match Expiry::parse(text)? {
        Expiry::NOW => Err("the link would end at once".to_owned()),
        time => Ok(time),
    }
}

/// A console has plain HTTP only on a loopback address.
fn console_origin(text: &str) -> Result<String, String> {
    let origin = || {
        let url = text.parse::<http::Uri>().ok()?;
        let (scheme, authority) = (url.scheme_str()?, url.authority()?);
        let is_local = ["localhost", "127.0.0.1", "[::1]"].contains(&authority.host());
        let is_secure = scheme == "https" || (scheme == "http" && is_local);
        (is_secure && url.path() == "/" && url.query().is_none()).then(|| format!("{scheme}://{authority}"))
    };
    origin()
        .ok_or_else(|| "give an HTTPS address without a path, such as https://console.example.com".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_is_a_secure_origin() {
        assert_eq!(console_origin("https://c.example:9002/").unwrap(), "https://c.example:9002");
        assert_eq!(console_origin("http://localhost:7").unwrap(), "http://localhost:7");
        for bad in ["", "c.example", "http://c.example", "https://c.example/files", "https://c.example/?a"] {
            assert!(console_origin(bad).is_err(), "{bad}");
        }
    }
}
