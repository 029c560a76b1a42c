//! Single sign-on and STS. The steps are in `chaos/sso/`. Those programs start providers, play the browser and run dfsctl
//! and S3 tools. For the cluster and the SDK's calls they send requests here, one JSON object a line.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, bail};
use dfs_client::{Client, Config, v1};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries};
use crate::ended;
use crate::faults::needs;
use crate::identity_provider::{IdentityProvider, PASSWORD};
use crate::peers::Script;
use crate::wait::call_seconds;

pub const SSO_PROVIDERS: Scenario = Scenario {
    name: "sso-providers",
    about: "Users log in at oidc-provider and Glewlwyd by code flow and device flow, and the leader is killed halfway. boto3 \
            and rclone work with credentials from STS until the user is disabled.",
    run: real_providers,
    ..Scenario::DEFAULT
};

pub const SSO_CHECKS: Scenario = Scenario {
    name: "sso-checks",
    about: "A mock provider breaks each check of a login, rotates its keys and hangs. 1,000 STS calls write one log entry, \
            and no token of the provider is stored.",
    run: |_| drive(python("checks.py")?),
    ..Scenario::DEFAULT
};

pub const SSO_DIALECTS: Scenario = Scenario {
    name: "sso-dialects",
    about: "Users log in at strict mocks of Okta, Google, Dex, Keycloak and Entra, also through an outage. boto3 presigns with \
            temporary credentials, and asks who it is. CHAOS_CASES names single cases.",
    run: dialects,
    ..Scenario::DEFAULT
};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum DriverRequest {
    Start { providers_file: PathBuf, members: usize },
    Begin { provider: String, device: bool, reauthenticate: bool, return_to: String },
    Finish { sealed_login: String, callback_url: String },
    Done {},
}

fn real_providers(_: &Context) -> Result<()> {
    let provider = IdentityProvider::start("https://console.invalid/oidc/company")?;
    let mut program = python("real_providers.py")?;
    program.env("COMPANY_SETTINGS", provider.settings_file()).env("PASSWORD", PASSWORD);
    program.env("GLEWLWYD_ROOT", needs::installed("debs.sh", "chaos/sso/debs.txt")?);
    program.env("S3_TOOLS", needs::installed("programs.sh", "chaos/s3/programs.txt")?);
    drive(program)
}

fn dialects(_: &Context) -> Result<()> {
    let mut program = python("dialects.py")?;
    program.args(
        std::env::var("CHAOS_CASES").unwrap_or_default().split([',', ' ']).filter(|name| !name.is_empty()),
    );
    drive(program)
}

/// It sees nothing of the machine's own configuration.
fn python(name: &str) -> Result<Command> {
    let mut python = Command::new(needs::installed("venv.sh", "chaos/s3/requirements.txt")?);
    python.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("sso").join(name)).env_clear();
    python.env("PATH", format!("{}:{}", binaries()?.display(), std::env::var("PATH")?));
    python.env("DFSCTL_TIMEOUT", call_seconds().to_string()).env("AWS_EC2_METADATA_DISABLED", "true");
    Ok(python)
}

fn drive(mut program: Command) -> Result<()> {
    let home = tempfile::Builder::new().prefix("dfs-chaos-").tempdir()?;
    ended::remember(home.path());
    program.current_dir(home.path()).env("HOME", home.path()).env("TMPDIR", home.path());
    let mut script = Script::start(program)?;
    let DriverRequest::Start { providers_file, members } = serde_json::from_str(&script.line()?)? else {
        bail!("the first request must start the cluster");
    };
    let options = ClusterOptions::default().metadata(members).gateways(1).patient_members();
    let cluster = Cluster::start(&options.set("DFS_OIDC_PROVIDERS_FILE", providers_file.display()))?;
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime.block_on(Client::connect(cluster.config()?))?;
    let mut response = json!({ "data_dir": cluster.data_dir(), "s3": cluster.s3_variables()? });
    loop {
        let request = serde_json::from_value(script.order(&response)?)?;
        let started = Instant::now();
        let outcome = match request {
            DriverRequest::Start { .. } => bail!("the cluster runs already"),
            DriverRequest::Done {} => return Ok(()),
            DriverRequest::Begin { provider, device, reauthenticate, return_to } => {
                let request = v1::BeginOidcRequest { provider, device, reauthenticate, return_to };
                runtime.block_on(client.begin_oidc(request)).map(|begun| {
                    json!({ "url": begun.url, "sealed_login": begun.sealed_login, "seconds": started.elapsed().as_secs_f64() })
                })
            }
            DriverRequest::Finish { sealed_login, callback_url } => runtime.block_on(finish(
                &client,
                &sealed_login,
                &callback_url,
                home.path().join("session.json"),
            )),
        };
        response = outcome
            .unwrap_or_else(|error| json!({ "error": format!("{:?}: {}", error.code, error.message) }));
    }
}

/// Says whom the new session stands for.
async fn finish(
    client: &Client,
    sealed_login: &str,
    callback_url: &str,
    file: PathBuf,
) -> dfs_client::Result<Value> {
    let started = Instant::now();
    let (session, return_to) = client.finish_oidc(sealed_login, callback_url, "browser").await?;
    let seconds = started.elapsed().as_secs_f64();
    session.store(&file)?;
    let user = Client::connect(Config { session_file: Some(file), ..client.config().clone() })
        .await?
        .who_am_i()
        .await?;
    Ok(json!({
        "name": user.name,
        "groups": user.groups,
        "admin": user.role() == v1::Role::Admin,
        "expires_unix_ms": session.expires_unix_ms,
        "return_to": return_to,
        "seconds": seconds,
    }))
}
