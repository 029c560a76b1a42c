//! The servers' keys and certificates, and the API key of `serve` itself.
//!
//! The root signs a certificate that is missing or has expired, so a start needs no quorum. The running cluster enrolls the key,
//! and renews the certificate by its issuing CA, as it does for `dfsctl pki renew`.

use dfs_client::v1::{self, ServerRole};
use dfs_client::{ApiKeyOptions, Client, ErrorCode};
use dfs_types::{NodeId, SystemClock};
use transport::{Identity, ServerKey, Tls};

use super::instance::Instance;
use super::manifest::Credential;
use crate::machine::enrollment::EnrollmentCaller;
use crate::pki::kit::RecoveryKit;
use crate::{CliError, Exit, admin_recovery};

impl Instance {
    pub fn certify(&mut self) -> Result<(), CliError> {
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

    pub async fn install_issuer(&self, client: &Client) -> Result<(), CliError> {
        let status = client.enrollment().await?;
        if status.issuer.is_none() {
            self.recovery_kit()?.install_issuer(client, &status).await?;
        }
        Ok(())
    }

    /// One server's failure does not stop the others.
    pub async fn renew(&mut self, client: &Client) -> Result<(), CliError> {
        let mut caller = EnrollmentCaller::new(self.kit.root.cert_pem(), self.metadata_addresses())?;
        let mut outcome = Ok(());
        for name in self.processes.keys().cloned().collect::<Vec<_>>() {
            outcome = outcome.and(self.renew_server(&name, &mut caller, client).await);
        }
        outcome
    }

    async fn renew_server(
        &mut self,
        name: &str,
        caller: &mut EnrollmentCaller,
        client: &Client,
    ) -> Result<(), CliError> {
        let old = self.manifest.credentials[name].clone();
        let key = ServerKey::from_pem(&old.key)?;
        let request = |chain: &str| {
            let mut request =
                v1::RenewCertificateRequest { chain_pem: chain.to_owned(), ..Default::default() };
            request.signature = key.sign(&request.transcript())?.into();
            Ok::<_, CliError>(request)
        };
        let response = match caller.renew(&request(&old.chain)?).await {
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                revoke_predecessor(name, client).await?;
                caller.renew(&request(&old.chain)?).await?
            }
            response => response?,
        };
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
        let recovered = admin_recovery::recover(&self.recovery_kit()?, self.metadata_addresses()).await?;
        self.output.warning("the cluster refuses admin.key: a new one was made with the recovery kit");
        self.manifest.admin_key = recovered.api_key.trim().to_owned();
        self.save()?;
        let interim = self.connect(&self.manifest.admin_key).await?;
        if !interim
            .principal("admin")
            .await
            .is_ok_and(|user| user.role() == v1::Role::Admin && !user.disabled)
        {
            return Ok(interim);
        }
        let options = ApiKeyOptions {
            user: "admin".into(),
            label: "made by dfsctl serve".into(),
            ..Default::default()
        };
        self.manifest.admin_key = interim.create_api_key(&options, "").await?.api_key;
        self.save()?;
        let client = self.connect(&self.manifest.admin_key).await?;
        client.remove_principal(&interim.who_am_i().await?.name).await?;
        Ok(client)
    }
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
