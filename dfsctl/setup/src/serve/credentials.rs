//! The servers' keys and certificates, and the API key of `serve` itself.
//!
//! The root signs a certificate that is missing or has expired, so a start needs no quorum. The running cluster enrolls the key,
//! and renews the certificate by its issuing CA, as it does for `dfsctl pki renew`.

use dfs_client::v1::{self, ServerRole};
use dfs_client::{ApiKeyOptions, Client, ErrorCode};
use dfs_types::{NodeId, SystemClock};
use transport::{Identity, ServerKey, Tls};

use super::files::is_writable_kit;
use super::instance::{Instance, kit_dirs};
use super::manifest::Credential;
use super::upkeep::clock::is_valid_now;
use crate::dev::conflict;
use crate::machine::enrollment::EnrollmentCaller;
use crate::pki::kit::RecoveryKit;
use crate::pki::kit_client;
use crate::{CliError, Exit, admin_recovery};

/// Of an admin.key that has replaced the first admin's key.
pub(crate) const ADMIN_KEY_LABEL: &str = "made by dfsctl serve";

impl Instance {
    pub fn certify(&mut self) -> Result<(), CliError> {
        self.renew_root_if_invalid()?;
        for server in self.manifest.servers() {
            let hosts = match server.role {
                ServerRole::Gateway => self.endpoint.certificate_names(),
                ServerRole::Metadata => vec![self.manifest.host.clone()],
                ServerRole::Chunk | ServerRole::Unspecified => Vec::new(),
            };
            // The cluster never changes the hosts of an enrolled key.
            let old = self.manifest.credentials.get(&server.name);
            let (key, hosts) = match old.filter(|old| hosts.iter().all(|host| old.hosts.contains(host))) {
                Some(old) if self.check_chain(&old.chain, &old.key).is_ok() => continue,
                Some(old) => (ServerKey::from_pem(&old.key)?, old.hosts.clone()),
                None => (ServerKey::generate()?, hosts),
            };
            let identity = Identity::new(
                self.kit.cluster,
                server.role.word().parse()?,
                NodeId::new(server.name.as_str())?,
            );
            let chain = self.kit.root.sign(&identity, &hosts, &key.public(), &SystemClock::new())?;
            self.manifest.credentials.insert(server.name, Credential { key: key.pem(), chain, hosts });
        }
        Ok(())
    }

    fn check_chain(&self, chain: &str, key: &str) -> Result<(), CliError> {
        Ok(Tls::server(self.kit.root.cert_pem().as_bytes(), chain.as_bytes(), key.as_bytes()).map(drop)?)
    }

    /// The disk of a member is the first to get a new key.
    fn recovery_kit(&self) -> Result<RecoveryKit, CliError> {
        let staying = self.manifest.own_members().filter(|(number, _)| !self.manifest.disks[number].removed);
        let disk = staying.filter_map(|(number, _)| self.disks.get(&number)).find(|disk| disk.is_writable);
        RecoveryKit::open_with(
            &self.kit_dir(disk.map_or_else(|| self.home(), Ok)?),
            super::kit::key_command().as_deref(),
        )
    }

    /// Also gives the recovery kit its API key, so that a copy of the kit is complete from the first start on.
    pub async fn install_issuer(&mut self, client: &Client) -> Result<(), CliError> {
        // The upkeep tries again, and reports.
        let _ = self.follow_kit_key(client).await;
        let status = client.enrollment().await?;
        if status.issuer.is_none() {
            self.recovery_kit()?.install_issuer(client, &status).await?;
        }
        Ok(())
    }

    /// Makes a new one if the cluster knows that of no copy, as after a revocation.
    pub async fn follow_kit_key(&mut self, client: &Client) -> Result<(), CliError> {
        if self.manifest.kit.as_deref().is_some_and(|dir| !is_writable_kit(dir)) {
            return Ok(());
        }
        let (listed, dirs) = (client.api_keys("").await?, kit_dirs(&self.manifest, self.disks.iter()));
        let copies = dirs.iter().filter_map(|dir| kit_client::api_key(dir));
        let known: Vec<_> = self.kit.api_key.clone().into_iter().chain(copies).collect();
        let key = match known.iter().find(|key| kit_client::is_listed(key, &listed)) {
            Some(key) => key.clone(),
            None => {
                let label = format!("{}{}", kit_client::LABEL_OF_SERVE, self.manifest.machine);
                let key = kit_client::create_api_key(client, label).await?;
                if !known.is_empty() {
                    self.output.warning("the cluster refuses the API key of the recovery kit, so it has a new one: copy the kit again");
                }
                key
            }
        };
        match self.kit.api_key.replace(key) == self.kit.api_key {
            true => Ok(()),
            false => self.save(),
        }
    }

    /// One server's failure does not stop the others. Returns whether one has got a new certificate.
    pub async fn renew(&mut self, client: &Client) -> Result<bool, CliError> {
        // The clock is behind, and the issuing CA is as young as the root.
        if !is_valid_now(self.kit.root.cert_pem()) {
            return Ok(false);
        }
        let before = self.manifest.credentials.clone();
        let mut caller = EnrollmentCaller::new(self.kit.root.cert_pem(), self.metadata_addresses())?;
        // Before the renewals, so that the servers have had time to load the certificates that they have reported.
        // A server whose disk took no write has reported a certificate that is not in its file.
        let has_all_files =
            self.disks.iter().all(|(number, disk)| disk.is_writable || self.manifest.is_retired(*number));
        let mut outcome = if has_all_files { revoke_unused_issuers(client).await } else { Ok(()) };
        for name in self.processes.keys().cloned().collect::<Vec<_>>() {
            outcome = outcome.and(self.renew_server(&name, &mut caller, client).await);
        }
        outcome.map(|()| before != self.manifest.credentials)
    }

    async fn renew_server(
        &mut self,
        name: &str,
        caller: &mut EnrollmentCaller,
        client: &Client,
    ) -> Result<(), CliError> {
        let old = self.manifest.credentials[name].clone();
        let request = |chain: &str| renewal_request(chain, &old.key);
        let mut response = match caller.renew(&request(&old.chain)?).await {
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                revoke_predecessor(name, client).await?;
                caller.renew(&request(&old.chain)?).await?
            }
            response => response?,
        };
        let issuer = response.chain_pem.rfind("-----BEGIN").map(|begin| &response.chain_pem[begin..]);
        if issuer.is_some_and(|issuer| !is_valid_now(issuer)) {
            self.recovery_kit()?.install_issuer(client, &client.enrollment().await?).await?;
            self.output.note("the issuing CA was not valid at this time, and was replaced");
            response = caller.renew(&request(&old.chain)?).await?;
        }
        if !response.chain_pem.is_empty() {
            self.check_chain(&response.chain_pem, &old.key)?;
            let report = request(&response.chain_pem)?;
            self.manifest
                .credentials
                .insert(name.to_owned(), Credential { chain: response.chain_pem, ..old });
            self.save()?;
            self.reload(name);
            caller.renew(&report).await?;
        }
        Ok(())
    }

    /// A client of the first admin. If its key was revoked, or is newer than a restored backup, the kit gives another.
    pub async fn admin_client(&mut self) -> Result<Client, CliError> {
        let client = self.connect(&self.manifest.admin_key).await?;
        match client.who_am_i().await.map_err(CliError::from) {
            Err(error) if error.exit == Exit::Denied => {}
            outcome => return outcome.map(|_| client),
        }
        if self.manifest.has_peers && self.was_removed().await? {
            return Err(conflict("this machine was removed from the cluster, and admin.key was revoked")
                .with_hint("stop `dfsctl serve`, and wipe its disks"));
        }
        let recovered = admin_recovery::recover(&self.recovery_kit()?, self.metadata_addresses()).await?;
        self.output.warning("the cluster refuses admin.key: a new one was made with the recovery kit");
        self.manifest.admin_key = recovered.api_key.trim().to_owned();
        self.save()?;
        let interim = self.connect(&self.manifest.admin_key).await?;
        if !interim
            .principal("admin")
            .await
            .is_ok_and(|user| user.role() == v1::Role::Admin && !user.disabled)
            || interim.status().await.is_ok_and(|status| status.rollback.is_some())
        {
            return Ok(interim);
        }
        let options =
            ApiKeyOptions { user: "admin".into(), label: ADMIN_KEY_LABEL.into(), ..Default::default() };
        self.manifest.admin_key = interim.create_api_key(&options, "").await?.api_key;
        self.save()?;
        let client = self.connect(&self.manifest.admin_key).await?;
        client.remove_principal(&interim.who_am_i().await?.name).await?;
        Ok(client)
    }

    /// Whether the cluster refuses to certify each of its metadata and chunk servers. It needs no API key.
    async fn was_removed(&self) -> Result<bool, CliError> {
        let mut caller = EnrollmentCaller::new(self.kit.root.cert_pem(), self.metadata_addresses())?;
        for server in self.manifest.servers().iter().filter(|server| server.role != ServerRole::Gateway) {
            let Some(own) = self.manifest.credentials.get(&server.name) else { continue };
            match caller.renew(&renewal_request(&own.chain, &own.key)?).await {
                Err(error) if error.is_retryable() => return Err(error.into()),
                Err(error) if Exit::from(error.code) == Exit::Denied => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}

fn renewal_request(chain: &str, key: &str) -> Result<v1::RenewCertificateRequest, CliError> {
    let mut request = v1::RenewCertificateRequest { chain_pem: chain.to_owned(), ..Default::default() };
    request.signature = ServerKey::from_pem(key)?.sign(&request.transcript())?.into();
    Ok(request)
}

/// Former issuing CAs, once every server has reported a certificate of another.
async fn revoke_unused_issuers(client: &Client) -> Result<(), CliError> {
    let status = client.enrollment().await?;
    for former in &status.former_issuers {
        let has_moved_on = |server: &v1::EnrolledServer| {
            server.report.as_ref().is_some_and(|report| report.issuer != former.fingerprint)
        };
        if status.servers.iter().all(has_moved_on) {
            client.revoke_certificate(former).await?;
        }
    }
    Ok(())
}

async fn revoke_predecessor(name: &str, client: &Client) -> Result<(), CliError> {
    if let Some(old) = client.enrollment().await?.servers.into_iter().find(|old| old.name == name) {
        let server = format!("{}/{name}", old.role().word());
        client
            .revoke_certificate(&v1::ServerCertificate {
                fingerprint: old.fingerprint,
                server,
                expires_unix_ms: 0,
            })
            .await?;
    }
    Ok(())
}
