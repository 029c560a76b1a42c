//! How clients get into `dfsctl serve`: its key pair, its TLS, proxies and websites. The scripts are in `chaos/serve/`.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{Context, Scenario, amount};
use crate::browser::Browser;
use crate::faults::needs;
use crate::python;
use crate::scenario::Tier;

pub const SERVE_KEYS: Scenario = Scenario {
    name: "serve-keys",
    about: "The key pair of dfsctl serve is generated, taken from variables and files, kept, changed and changed back. A former \
            pair opens neither S3 nor the console, and a revoked one stays revoked. One's own certificate is renewed.",
    run: keys,
    ..Scenario::DEFAULT
};

pub const SERVE_PROXIES: Scenario = Scenario {
    name: "serve-proxies",
    about: "S3, share links and the console work over plain HTTP, and through nginx and Caddy as the manual configures them.",
    run: proxies,
    ..Scenario::DEFAULT
};

pub const SERVE_WEBSITES: Scenario = Scenario {
    name: "serve-websites",
    about: "Buckets are static websites that show only what is public, with index, error page and redirects. Their scripts run in \
            Chromium, and cannot reach the console's session.",
    run: websites,
    ..Scenario::DEFAULT
};

pub const SERVE_ADDRESSES: Scenario = Scenario {
    name: "serve-addresses",
    about: "The examples of the guide to files over HTTP run as printed, with the variables of s3.env. A request at the wrong port \
            gets a hint, and so does one without TLS. A chain that was joined without a newline is served whole.",
    run: addresses,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const SERVE_LIKE_MINIO: Scenario = Scenario {
    name: "serve-like-minio",
    about: "serve applies MinIO's variables for domains and CORS origins, and names the others. It takes the empty values that \
            MinIO takes, and refuses MinIO's own operations.",
    run: like_minio,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

fn like_minio(_: &Context) -> Result<()> {
    let (folder, mc) =
        (tempfile::tempdir()?, needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc"));
    let status = script("serve/like_minio.py", folder.path())?.env("MC", mc).status()?;
    ensure!(status.success(), "like_minio.py has failed: see above");
    Ok(())
}

pub const SERVE_MC_ADMIN: Scenario = Scenario {
    name: "serve-mc-admin",
    about: "The script of a set-up container for MinIO runs twice with mc. Its keys then have their rights and no others. Only the \
            root key may call, and a replayed request changes nothing.",
    run: mc_admin,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

fn mc_admin(_: &Context) -> Result<()> {
    let (folder, mc) =
        (tempfile::tempdir()?, needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc"));
    let status = script("serve/mc_admin.py", folder.path())?.env("MC", mc).status()?;
    ensure!(status.success(), "mc_admin.py has failed: see above");
    Ok(())
}

pub const SERVE_ORDINARY_REQUESTS: Scenario = Scenario {
    name: "serve-ordinary-requests",
    about: "Conditional and anonymous uploads, CORS, event rules, idle connections and mc admin work as at MinIO. A bucket that was \
            imported from a real MinIO drops leading slashes, and no Deny is passed that way.",
    run: ordinary_requests,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

fn ordinary_requests(_: &Context) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut script = script("serve/ordinary_requests.py", folder.path())?;
    script
        .env("MC", needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc"))
        .env("MINIO", needs::installed("programs.sh", "chaos/s3/minio.txt")?.join("minio"));
    ensure!(script.status()?.success(), "ordinary_requests.py has failed: see above");
    Ok(())
}

pub const SERVE_CONSOLE_ADDRESS: Scenario = Scenario {
    name: "serve-console-address",
    about: "Under a Deny by address, the console lists, downloads and uploads for the allowed browser and for no other.",
    run: console_address,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

fn console_address(_: &Context) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let status = script("serve/console_address.py", folder.path())?.status()?;
    ensure!(status.success(), "console_address.py has failed: see above");
    Ok(())
}

fn addresses(_: &Context) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let python = Command::new(needs::program(&["python3"], "python3")?);
    let status = python::script_without_cluster(python, "serve/addresses.py", folder.path())?.status()?;
    ensure!(status.success(), "addresses.py has failed: see above");
    Ok(())
}

fn keys(_: &Context) -> Result<()> {
    let folder = tempfile::tempdir()?;
    ensure!(script("serve/keys.py", folder.path())?.status()?.success(), "keys.py has failed: see above");
    Ok(())
}

fn proxies(_: &Context) -> Result<()> {
    let (browser, folder) = (Browser::install()?, tempfile::tempdir()?);
    let mut script = script("serve/proxies.py", folder.path())?;
    browser.lend_to(&mut script, folder.path());
    script
        .env("NODE", browser.copy_journeys(&folder.path().join("journeys"))?)
        .env("NGINX_PROGRAM", needs::file(&["/usr/sbin/nginx"], "nginx")?)
        .env("CADDY_PROGRAM", needs::file(&["/usr/bin/caddy"], "caddy")?)
        .env("MEBIBYTES", amount("CHAOS_PROXY_MIB", 32, 512).to_string());
    ensure!(script.status()?.success(), "proxies.py has failed: see above");
    Ok(())
}

fn websites(_: &Context) -> Result<()> {
    let (browser, folder) = (Browser::install()?, tempfile::tempdir()?);
    let mut script = script("serve/websites.py", folder.path())?;
    browser.lend_to(&mut script, folder.path());
    script.env("NODE", browser.copy_journeys(&folder.path().join("journeys"))?);
    ensure!(script.status()?.success(), "websites.py has failed: see above");
    Ok(())
}

fn script(path: &str, folder: &Path) -> Result<Command> {
    let python = Command::new(needs::installed("venv.sh", "chaos/s3/requirements.txt")?);
    python::script_without_cluster(python, path, folder)
}
