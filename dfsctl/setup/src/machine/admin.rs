//! `/etc/dfs/admin`: what root needs on the first machine to run dfsctl and S3 tools. Both keys are made for this folder, so
//! they can be revoked while the first admin's key stays in the recovery kit.

use std::path::{Path, PathBuf};

use dfs_client::config::contexts_file;
use dfs_client::contexts::Contexts;
use dfs_client::{ApiKeyOptions, Client};
use dfs_proto::join::address;
use dfs_types::ClusterId;
use zeroize::Zeroizing;

use super::SETTINGS_DIR;
use super::install::{Installation, setting};
use super::installed::InstalledServer;
use super::system::{make_dir, write_public};
use crate::http_environment::HttpEnvironment;
use crate::{CliError, Output, private_file};
use dfsctl_kit::s3_environment::Environment;

pub(super) struct AdminFiles {
    pub config: PathBuf,
    /// None without a gateway.
    pub s3_env: Option<PathBuf>,
}

pub(super) fn root_file() -> PathBuf {
    Path::new(SETTINGS_DIR).join("admin/ca.pem")
}

/// `user` gets the keys; empty: that of `client`.
pub(super) async fn set_up(
    client: &Client,
    user: &str,
    cluster: ClusterId,
    installation: &Installation,
    output: Output,
) -> Result<AdminFiles, CliError> {
    let (dir, offer) = (Path::new(SETTINGS_DIR).join("admin"), &installation.offer);
    let write =
        |name: &str, text: &str| private_file::replace(&dir.join(name), text.as_bytes(), private_file::OWNER);
    make_dir(&dir, 0o700)?;
    write_public(&root_file(), &installation.root_pem)?;
    let options = ApiKeyOptions {
        user: user.to_owned(),
        label: "made by dfsctl cluster init".to_owned(),
        ..Default::default()
    };
    write("api.key", &Zeroizing::new(client.create_api_key(&options, "").await?.api_key))?;
    let mut settings = [
        setting("cluster_id", cluster.to_string()),
        setting("metadata", installation.metadata.clone()),
        setting("ca", "ca.pem"),
        setting("api_key_file", "api.key"),
    ]
    .concat();
    let mut files = AdminFiles { config: dir.join("dfsctl.toml"), s3_env: None };
    let gateway = InstalledServer::read(&Path::new(SETTINGS_DIR).join("gateway.toml"));
    if let [s3, web] = gateway.map(|gateway| gateway.ports()).unwrap_or_default()[..] {
        let url = |port: u16| format!("https://{}", address(&offer.host, port.into()));
        settings += &setting("web_url", url(web));
        let key = client.create_s3_key(&options, "").await?;
        let ca = Some(root_file().display().to_string());
        let environment = Environment {
            access_key: &key.access_key,
            secret_key: &key.secret_key,
            endpoint: Some(url(s3)),
            ca,
        };
        let mut lines = environment.lines();
        if let Some(rest) = installation.metadata.first() {
            let for_curl = HttpEnvironment {
                rest_url: &format!("https://{rest}"),
                files_url: &url(web),
                ca_file: &root_file(),
                api_key_file: &dir.join("api.key"),
            };
            lines.push_str(&for_curl.lines());
        }
        write("s3.env", &lines)?;
        files.s3_env = Some(dir.join("s3.env"));
    }
    write("dfsctl.toml", &settings)?;
    if let Err(error) = add_context(&files.config) {
        output.warning(format!(
            "{}: name this cluster with --config {}",
            error.message,
            files.config.display()
        ));
    }
    Ok(files)
}

/// The context `local`. Another one that is current stays so.
fn add_context(config: &Path) -> Result<(), CliError> {
    let file = contexts_file().ok_or_else(|| CliError::failed("HOME is not set"))?;
    let mut contexts = Contexts::load(&file)?;
    if !contexts.contexts.values().any(|known| known == config) {
        contexts.add("local", config.to_owned())?;
        contexts.store(&file)?;
    }
    if dfs_client::Config::find()? != config {
        return Err(CliError::failed("dfsctl uses another cluster by default"));
    }
    Ok(())
}
