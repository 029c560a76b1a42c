//! plan.json, the servers of a cluster, and cluster.json, the same for other programs.
//!
//! plan.json is written before a server is started, so that it keeps its port, and again afterwards with the process.
//! If dfsctl dies in between, the next command finds the process by its arguments.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::layout::{Layout, ServerFolder, write_private};
use crate::CliError;

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    pub format: u32,
    pub cluster_id: String,
    /// The metadata servers the cluster began with. Only release 0.2 reads it.
    pub initial_members: Vec<String>,
    /// Where the servers listen, if something stands at the addresses by which they are known, such as a
    /// proxy that makes faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen_ip: Option<Ipv4Addr>,
    /// A day of lifecycle rules, if it is not 24 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifecycle_day_ms: Option<u64>,
    pub servers: Vec<Server>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Server {
    pub role: Role,
    pub id: String,
    pub port: u16,
    /// Files over HTTP, gateways only. Their first port is for S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub web_port: Option<u16>,
    /// The web console, gateways only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console_port: Option<u16>,
    /// Other peers of IPFS, by TCP and QUIC, bridges only. Their first port is for gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_port: Option<u16>,
    /// Failure domain, chunk servers only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// Its last process, dead or alive.
    pub process: Option<ProcessRecord>,
    /// It was removed from the cluster, or is a bridge to IPFS that nobody wants now: only `dev start` starts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Role {
    MetadataServer,
    ChunkServer,
    Gateway,
    IpfsBridge,
}

/// Identifies a process. A pid alone does not, because another process may have it by now.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct ProcessRecord {
    pub pid: i32,
    /// Clock ticks from boot to its start, as in /proc/PID/stat.
    pub start_ticks: u64,
    pub boot_id: String,
    /// RFC 3339, for people.
    pub started: String,
}

impl Role {
    /// As in cluster.json; also the name of the program.
    pub fn word(self) -> &'static str {
        match self {
            Role::MetadataServer => "metadata-server",
            Role::ChunkServer => "chunk-server",
            Role::Gateway => "gateway",
            Role::IpfsBridge => "ipfs-bridge",
        }
    }

    /// As in its certificate. To the cluster a bridge is a gateway to other peers.
    pub fn in_certificate(self) -> transport::Role {
        match self {
            Role::MetadataServer => transport::Role::MetadataServer,
            Role::ChunkServer => transport::Role::ChunkServer,
            Role::Gateway | Role::IpfsBridge => transport::Role::Gateway,
        }
    }

    /// Whether it keeps data of the cluster. The others have only a folder for their key and log, and nothing stands between
    /// them and their callers.
    pub fn keeps_data(self) -> bool {
        match self {
            Role::MetadataServer | Role::ChunkServer => true,
            Role::Gateway | Role::IpfsBridge => false,
        }
    }

    fn letter(self) -> char {
        match self {
            Role::MetadataServer => 'm',
            Role::ChunkServer => 'n',
            Role::Gateway => 'g',
            Role::IpfsBridge => 'b',
        }
    }
}

impl Server {
    /// Where others reach it.
    pub fn address(&self) -> String {
        format!("{}:{}", Ipv4Addr::LOCALHOST, self.port)
    }

    /// Where a gateway serves files over HTTP.
    pub fn web_address(&self) -> Option<String> {
        self.web_port.map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST))
    }

    pub fn console_address(&self) -> Option<String> {
        self.console_port.map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST))
    }

    pub fn ports(&self) -> impl Iterator<Item = u16> {
        std::iter::once(self.port).chain(self.web_port).chain(self.peer_port).chain(self.console_port)
    }

    /// Where a bridge listens to other peers.
    pub fn peer_address(&self) -> Option<String> {
        self.peer_port.map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST))
    }

    /// Where it keeps its data. If it has none, this is the folder with its log.
    pub fn data_dir(&self, folder: &ServerFolder) -> String {
        let path: &Path = if self.role.keeps_data() { &folder.data } else { &folder.dir };
        path.display().to_string()
    }
}

impl Plan {
    pub fn new(cluster_id: String) -> Self {
        Self {
            format: FORMAT,
            cluster_id,
            initial_members: Vec::new(),
            listen_ip: None,
            lifecycle_day_ms: None,
            servers: Vec::new(),
        }
    }

    /// The plan of a folder, or `None` if there is no cluster yet.
    pub fn load(layout: &Layout) -> Result<Option<Self>, CliError> {
        let path = layout.plan();
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(CliError::io(format!("reading {}", path.display()), error)),
        };
        let plan: Self = serde_json::from_slice(&text)
            .map_err(|error| CliError::failed(format!("{} is damaged: {error}", path.display())))?;
        if plan.format != FORMAT {
            return Err(CliError::failed(format!(
                "{} has format {}, which this dfsctl does not know: use a newer one",
                path.display(),
                plan.format
            )));
        }
        Ok(Some(plan))
    }

    /// The plan of a folder that has one.
    pub fn existing(layout: &Layout) -> Result<Self, CliError> {
        Self::load(layout)?.ok_or_else(|| CliError::failed("the plan.json of this cluster is missing"))
    }

    /// Writes plan.json, cluster.json and dfsctl.toml. The caller holds the lock.
    pub fn save(&self, layout: &Layout) -> Result<(), CliError> {
        let mut text = serde_json::to_vec_pretty(self).expect("a plan is plain data");
        text.push(b'\n');
        write_private(&layout.plan(), &text)?;
        let mut text = serde_json::to_vec_pretty(&self.cluster_file(layout)).expect("plain data");
        text.push(b'\n');
        write_private(&layout.cluster_file(), &text)?;
        write_private(&layout.config(), self.dfsctl_toml().as_bytes())
    }

    /// The servers that are part of the cluster.
    pub fn in_cluster(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| !server.removed)
    }

    /// Those of one role.
    pub fn of(&self, role: Role) -> impl Iterator<Item = &Server> {
        self.in_cluster().filter(move |server| server.role == role)
    }

    /// Whether bridges to IPFS are part of the cluster now. Gateways know only one that is.
    pub fn use_bridge(&mut self, is_wanted: bool) {
        for server in self.servers.iter_mut().filter(|server| server.role == Role::IpfsBridge) {
            server.removed = !is_wanted;
        }
    }

    pub fn server_mut(&mut self, id: &str) -> Option<&mut Server> {
        self.servers.iter_mut().find(|server| server.id == id)
    }

    pub fn ports(&self) -> BTreeSet<u16> {
        self.servers.iter().flat_map(Server::ports).collect()
    }

    /// Where all servers listen that [keep data](Role::keeps_data), each at its port.
    pub fn listen_ip(&self) -> Ipv4Addr {
        self.listen_ip.unwrap_or(Ipv4Addr::LOCALHOST)
    }

    pub fn listen_address(&self, server: &Server) -> String {
        format!("{}:{}", self.listen_ip(), server.port)
    }

    /// Addresses of all metadata servers.
    pub fn metadata_addresses(&self) -> Vec<String> {
        self.of(Role::MetadataServer).map(Server::address).collect()
    }

    /// Adds a server under the next free name.
    pub fn add(&mut self, role: Role, port: u16, domain: Option<String>) -> String {
        let number = |server: &Server| server.id[1..].parse::<u32>().unwrap_or(0);
        // The name of a removed server is not given to another one.
        let all = self.servers.iter().filter(|server| server.role == role);
        let last = all.map(number).max().unwrap_or(0);
        let id = format!("{}{}", role.letter(), last + 1);
        let domain = match role {
            Role::MetadataServer | Role::Gateway | Role::IpfsBridge => None,
            Role::ChunkServer => Some(domain.unwrap_or_else(|| id.clone())),
        };
        let (web_port, peer_port, process, removed) = (None, None, None, false);
        self.servers.push(Server {
            role,
            id: id.clone(),
            port,
            web_port,
            console_port: None,
            peer_port,
            domain,
            process,
            removed,
        });
        self.servers.sort_by_key(|server| (server.role, number(server)));
        id
    }

    /// Adds a gateway, with a port for S3 and one for files over HTTP.
    pub fn add_gateway(&mut self, port: u16, web_port: u16) -> String {
        let id = self.add(Role::Gateway, port, None);
        self.server_mut(&id).expect("it was just added").web_port = Some(web_port);
        id
    }

    /// Adds a bridge to IPFS, with a port for gateways and one for other peers.
    pub fn add_bridge(&mut self, port: u16, peer_port: u16) -> String {
        let id = self.add(Role::IpfsBridge, port, None);
        self.server_mut(&id).expect("it was just added").peer_port = Some(peer_port);
        id
    }

    fn cluster_file(&self, layout: &Layout) -> serde_json::Value {
        let process = |server: &Server| {
            let process = server.process.as_ref()?;
            let folder = layout.server(&server.id);
            let address = server.address();
            let mut addresses = match (server.web_address(), server.peer_address(), self.listen_ip) {
                (Some(web), _, _) => serde_json::json!({ "s3": address, "web": web }),
                (None, Some(peers), _) => serde_json::json!({ "api": address, "peers": peers }),
                (None, None, None) => serde_json::json!({ "api": address }),
                (None, None, Some(_)) => {
                    serde_json::json!({ "api": address, "listen": self.listen_address(server) })
                }
            };
            if let Some(console) = server.console_address() {
                addresses["console"] = console.into();
            }
            Some(serde_json::json!({
                "role": server.role.word(),
                "id": server.id,
                "pid": process.pid,
                "started": process.started,
                "addresses": addresses,
                "data_dir": server.data_dir(&folder),
                "log": folder.log,
            }))
        };
        serde_json::json!({
            "format": 1,
            "processes": self.in_cluster().filter_map(process).collect::<Vec<_>>(),
            "ca": layout.ca(),
            "admin_key_file": layout.admin_key(),
        })
    }

    fn dfsctl_toml(&self) -> String {
        let addresses: Vec<String> =
            self.metadata_addresses().iter().map(|address| format!("{address:?}")).collect();
        let mut text = format!(
            "# Written by `dfsctl dev`; use it with DFSCTL_CONFIG.\n\
             cluster_id = {:?}\nmetadata = [{}]\nca = \"ca.pem\"\napi_key_file = \"admin.key\"\n",
            self.cluster_id,
            addresses.join(", ")
        );
        if let Some(web) = self.of(Role::Gateway).find_map(Server::web_address) {
            text += &format!("web_url = \"https://{web}\"\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Plan {
        let mut plan = Plan::new("01010101-0101-0101-0101-010101010101".into());
        for port in [7401, 7402] {
            plan.add(Role::ChunkServer, port, None);
        }
        plan.add(Role::MetadataServer, 7403, None);
        plan
    }

    #[test]
    fn names_go_on_counting() {
        let mut plan = plan();
        let ids = |plan: &Plan| plan.servers.iter().map(|server| server.id.clone()).collect::<Vec<_>>();
        assert_eq!(ids(&plan), ["m1", "n1", "n2"]);
        plan.servers.retain(|server| server.id != "n1");
        assert_eq!(plan.add(Role::ChunkServer, 1, Some("rack".into())), "n3");
        for _ in 4..=10 {
            plan.add(Role::ChunkServer, 1, None);
        }
        assert_eq!(ids(&plan).last().unwrap(), "n10");
    }

    #[test]
    fn a_gateway_has_two_ports_and_older_plans_have_none() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::resolve(Some(dir.path().to_owned())).unwrap();
        let mut plan = plan();
        plan.save(&layout).unwrap();
        let older = std::fs::read_to_string(layout.plan()).unwrap();
        assert!(!older.contains("web_port") && Plan::load(&layout).unwrap().as_ref() == Some(&plan));

        assert_eq!((plan.add_gateway(7404, 7405), plan.add_gateway(7406, 7407)), ("g1".into(), "g2".into()));
        assert_eq!(plan.add_bridge(7408, 7409), "b1");
        assert_eq!(plan.ports().into_iter().collect::<Vec<_>>(), (7401..=7409).collect::<Vec<_>>());
        for id in ["g1", "b1"] {
            plan.server_mut(id).unwrap().process = Some(ProcessRecord {
                pid: 78,
                start_ticks: 5,
                boot_id: "b".into(),
                started: "2026-01-02T03:04:05Z".into(),
            });
        }
        plan.save(&layout).unwrap();
        assert_eq!(Plan::load(&layout).unwrap().as_ref(), Some(&plan));
        let text = std::fs::read(layout.cluster_file()).unwrap();
        let file: serde_json::Value = serde_json::from_slice(&text).unwrap();
        let gateway = &file["processes"][0];
        assert_eq!(gateway["role"], "gateway");
        let addresses = serde_json::json!({ "s3": "127.0.0.1:7404", "web": "127.0.0.1:7405" });
        assert_eq!(gateway["addresses"], addresses);
        let bridge = &file["processes"][1];
        assert_eq!(bridge["role"], "ipfs-bridge");
        let addresses = serde_json::json!({ "api": "127.0.0.1:7408", "peers": "127.0.0.1:7409" });
        assert_eq!(bridge["addresses"], addresses);
        std::fs::write(layout.ca(), "CA").unwrap();
        std::fs::write(layout.admin_key(), "dfs_x_y\n").unwrap();
        let config = dfs_client::Config::from_file(layout.config()).unwrap();
        assert_eq!(config.web_url, "https://127.0.0.1:7405");
    }

    #[test]
    fn the_files_of_a_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::resolve(Some(dir.path().to_owned())).unwrap();
        let mut plan = plan();
        assert_eq!(Plan::load(&layout).unwrap(), None);
        plan.server_mut("n1").unwrap().process = Some(ProcessRecord {
            pid: 77,
            start_ticks: 5,
            boot_id: "b".into(),
            started: "2026-01-02T03:04:05Z".into(),
        });
        plan.save(&layout).unwrap();
        assert_eq!(Plan::load(&layout).unwrap().as_ref(), Some(&plan));

        let text = std::fs::read(layout.cluster_file()).unwrap();
        let file: serde_json::Value = serde_json::from_slice(&text).unwrap();
        let root = layout.root().display();
        assert_eq!(
            file,
            serde_json::json!({
                "format": 1,
                "processes": [{
                    "role": "chunk-server", "id": "n1", "pid": 77, "started": "2026-01-02T03:04:05Z",
                    "addresses": { "api": "127.0.0.1:7401" },
                    "data_dir": format!("{root}/n1/data"), "log": format!("{root}/n1/server.log"),
                }],
                "ca": format!("{root}/ca.pem"),
                "admin_key_file": format!("{root}/admin.key"),
            })
        );
        std::fs::write(layout.ca(), "CA").unwrap();
        std::fs::write(layout.admin_key(), "dfs_x_y\n").unwrap();
        let config = dfs_client::Config::from_file(layout.config()).unwrap();
        assert_eq!(config.metadata, ["127.0.0.1:7403"]);

        plan.listen_ip = Some(Ipv4Addr::new(127, 0, 0, 2));
        plan.save(&layout).unwrap();
        let text = std::fs::read(layout.cluster_file()).unwrap();
        let file: serde_json::Value = serde_json::from_slice(&text).unwrap();
        let addresses = serde_json::json!({ "api": "127.0.0.1:7401", "listen": "127.0.0.2:7401" });
        assert_eq!(file["processes"][0]["addresses"], addresses);

        std::fs::write(layout.plan(), "{\"format\":1}").unwrap();
        assert!(Plan::load(&layout).err().unwrap().message.contains("is damaged"));
    }
}
