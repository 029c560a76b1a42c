//! A metadata server that a test starts and stops. One that is dropped ends too, before its folder is removed.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_types::{Clock, CredentialId, DfsError, OsEntropy, Secret, SystemClock};
use metadata_server::config::Settings;
use metadata_server::keyring::Keyring;
use metadata_server::server::{Doors, Server};
use server_kit::credentials::ApiKey;
use server_kit::test_folder::TestFolder;
use server_kit::{Health, Shutdown};
use tokio::task::JoinHandle;
use tokio_util::sync::DropGuard;
use transport::{Authority, Role, Tls};

use super::clock::doors;
use super::{CLUSTER, Fleet, READY_LIMIT, tls};

pub struct TestServer {
    pub address: String,
    pub admin_key: String,
    pub fleet: Arc<Fleet>,
    pub health: Health,
    /// The time as its operations have it.
    pub(super) clock: Arc<dyn Clock>,
    /// The server's own certificate and key.
    pub own_tls: Tls,
    pub authority: Arc<Authority>,
    running: JoinHandle<Result<(), DfsError>>,
    pub(super) beating: Vec<JoinHandle<()>>,
    /// Asks for the end. It is dropped before the folder, which waits for that.
    shutdown: DropGuard,
    folder: TestFolder,
}

impl TestServer {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Settings)) -> Self {
        Self::start_with_doors(change, doors()).await
    }

    /// The clock is what operations ask for the time. What other members hear is the machine's time.
    pub async fn start_with_doors(change: impl FnOnce(&mut Settings), doors: Doors) -> Self {
        let authority = Arc::new(Authority::create(CLUSTER, &SystemClock::new()).unwrap());
        let folder = TestFolder::create();
        let initial = ["m1=127.0.0.1:0".to_owned()];
        let server = Self::begin(authority, "m1", "127.0.0.1:0", &initial, folder, change, doors).await;
        server.until_ready().await;
        server
    }

    pub(super) async fn until_ready(&self) {
        tokio::time::timeout(READY_LIMIT, self.health.until_ready()).await.expect("ready in time");
    }

    pub(super) async fn begin(
        authority: Arc<Authority>,
        name: &str,
        listen: &str,
        initial: &[String],
        folder: TestFolder,
        change: impl FnOnce(&mut Settings),
        doors: Doors,
    ) -> Self {
        // Several members lose their leader when a busy machine stops it for this long, and a test that is about something else
        // would see that. One member alone is elected sooner.
        let (heartbeat, election_min, election_max) =
            if initial.len() > 1 { (100, 1_000, 2_000) } else { (50, 200, 400) };
        let admin = ApiKey { id: CredentialId([0xad; 16]), secret: Secret::new([0x5e; 32]) };
        let admin_key = admin.to_text().to_string();
        let admin_file = folder.path().join("admin.key");
        write_private(&admin_file, &admin_key);
        let mut settings = Settings {
            id: Some(name.into()),
            data_dir: Some(folder.path().join("data")),
            listen: Some(listen.into()),
            admin_key_file: Some(admin_file),
            initial_members: initial.to_vec(),
            heartbeat_ms: Some(heartbeat),
            election_min_ms: Some(election_min),
            election_max_ms: Some(election_max),
            background_ms: Some(20),
            tick_ms: Some(20),
            founding_pause_ms: Some(0),
            // One test searches the whole disk.
            ballast_bytes: Some(0),
            ..Default::default()
        };
        change(&mut settings);
        let fleet = Arc::new(Fleet::default());
        let own_tls = tls(&authority, Role::MetadataServer, name);
        let master_keys = folder.path().join("master.key");
        if !master_keys.exists() {
            write_private(&master_keys, &master_line(1));
        }
        let keyring = Keyring::load(&master_keys, Arc::new(OsEntropy)).unwrap();
        let clock = doors.clock.clone();
        let doors = Doors { nodes: Some(fleet.clone()), ..doors };
        let shutdown = Shutdown::manual();
        let server =
            Server::start(settings.setup().unwrap(), own_tls.clone(), keyring, doors, shutdown.clone())
                .await
                .unwrap();
        let address = server.address().to_string();
        let health = server.health().clone();
        let running = tokio::spawn(server.finished());
        let (beating, shutdown) = (Vec::new(), shutdown.token().drop_guard());
        Self {
            address,
            admin_key,
            fleet,
            health,
            clock,
            own_tls,
            authority,
            running,
            beating,
            shutdown,
            folder,
        }
    }

    /// A new certificate of this server.
    pub fn tls(&self, role: Role, id: &str) -> Tls {
        tls(&self.authority, role, id)
    }

    /// Gives this server a new certificate, as it takes one over at a SIGHUP.
    pub fn renew_certificate(&self) {
        let identity = self.own_tls.identity().unwrap();
        let issued = self.authority.issue(&identity, &[], &SystemClock::new()).unwrap();
        let (ca, cert, key) = (self.authority.cert_pem(), issued.cert_pem, issued.key_pem);
        self.own_tls.replace(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
    }

    /// Replaces what is in its master key file.
    pub fn write_master_keys(&self, generations: &[u8]) {
        let lines: String = generations.iter().map(|generation| master_line(*generation)).collect();
        write_private(&self.folder.path().join("master.key"), &lines);
    }

    pub async fn stop(self) {
        self.stop_for_now().await;
    }

    /// Ends the server and keeps its disk.
    pub async fn stop_for_now(self) -> TestFolder {
        for beat in &self.beating {
            beat.abort();
        }
        drop(self.shutdown);
        self.running.await.unwrap().unwrap();
        self.folder.until_free();
        self.folder
    }

    /// Waits until the server ends by itself; answers why.
    pub async fn ended(self) -> DfsError {
        self.ended_for_now().await.0
    }

    /// The same, and keeps its disk.
    pub async fn ended_for_now(self) -> (DfsError, TestFolder) {
        let ended = tokio::time::timeout(READY_LIMIT, self.running).await.expect("it ends by itself");
        self.folder.until_free();
        (ended.unwrap().expect_err("it has a reason"), self.folder)
    }
}

/// The folder of the database that counts, on the disk of a server that is stopped.
pub fn state_database(disk: &Path) -> PathBuf {
    let state = disk.join("data/state");
    let current = std::fs::read_to_string(state.join("CURRENT")).unwrap();
    state.join(current.lines().last().unwrap())
}

/// A line of a master key file. Each generation has a key of its own.
pub fn master_line(generation: u8) -> String {
    format!("{generation}:{}\n", format!("3{generation:x}").repeat(32))
}

fn write_private(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
}
