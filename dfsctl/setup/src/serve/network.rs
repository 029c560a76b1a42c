//! Where members and chunk servers listen. They stay on loopback until `--host` names an address of this machine.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::time::Duration;

use cluster_health::machines::host_of;
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep, timeout};

use super::instance::Instance;
use super::manifest::is_metadata_disk;
use crate::CliError;
use crate::dev::{conflict, ports};

pub(super) const LOOPBACK: &str = "127.0.0.1";
const DEFAULT_S3_PORT: u16 = 9000;
const LOOKUP_LIMIT: Duration = Duration::from_secs(5);
/// For the gateway of a `serve` that was just killed.
const PORT_PATIENCE: Duration = Duration::from_secs(1);

/// A name counts by its IPv4 addresses.
async fn is_this_machine(host: &str) -> bool {
    let found = timeout(LOOKUP_LIMIT, lookup_host((host, 0))).await.into_iter().flatten().flatten();
    found
        .filter(|address| address.is_ipv6() == host.contains(':'))
        .any(|address| TcpListener::bind(address).is_ok())
}

impl Instance {
    pub async fn choose_host(&mut self, given: Option<&str>) -> Result<(), CliError> {
        let host = match given {
            Some(host) if host != "localhost" && is_this_machine(host).await => host,
            _ if self.manifest.has_peers => return Ok(()),
            _ => LOOPBACK,
        };
        // Members change their addresses by a vote, for which they call each other at the old ones.
        let old = &self.manifest.host;
        if self.manifest.members.len() > 1 && !self.manifest.has_peers && !is_this_machine(old).await {
            let message =
                format!("the metadata servers know each other at {old}, which is not this machine now");
            let way = match old.parse::<IpAddr>() {
                Ok(_) => format!("`ip address add {old} dev lo`"),
                Err(_) => format!("the line `{LOOPBACK} {old}` in /etc/hosts"),
            };
            return Err(
                conflict(message).with_hint(format!("make it so for one start, in which they move: {way}"))
            );
        }
        host.clone_into(&mut self.manifest.host);
        Ok(())
    }

    /// It also covers the addresses from which members have yet to move.
    pub fn listen_ip(&self) -> IpAddr {
        let mut hosts: Vec<String> = self.manifest.members.values().map(|address| host_of(address)).collect();
        hosts.push(self.manifest.host.clone());
        if hosts.iter().all(|host| host == LOOPBACK) {
            Ipv4Addr::LOCALHOST.into()
        } else if hosts.iter().any(|host| host.contains(':')) {
            Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        }
    }

    /// An internal port that another program has taken is given up, unless other members know it.
    pub async fn must_have_free_ports(&mut self) -> Result<(), CliError> {
        let (end, public) = (Instant::now() + PORT_PATIENCE, self.endpoint.ports());
        for &(name, port) in &public {
            while let Err(error) = TcpListener::bind((self.endpoint.listen, port)) {
                if error.kind() != ErrorKind::AddrInUse || Instant::now() >= end {
                    return Err(conflict(format!(
                        "cannot listen on port {port} of {}: {error}",
                        self.endpoint.listen
                    ))
                    .with_hint(format!("choose another one with --{name}-port")));
                }
                sleep(Duration::from_millis(20)).await;
            }
        }
        let ip = self.listen_ip();
        let is_taken =
            |port: u16| public.iter().any(|(_, own)| *own == port) || TcpListener::bind((ip, port)).is_err();
        let may_move = self.manifest.members.len() <= 1 && !self.manifest.has_peers;
        for record in self.manifest.disks.values_mut() {
            if is_taken(record.port) {
                record.port = 0;
            }
            let Some(port) = record.active_member().map(|member| member.port).filter(|port| is_taken(*port))
            else {
                continue;
            };
            if !may_move {
                return Err(conflict(format!("port {port} belongs to a metadata server, and is in use"))
                    .with_hint(format!(
                        "give it to no option; `ss -ltnp 'sport = :{port}'` shows who has it"
                    )));
            }
            record.member.iter_mut().for_each(|member| member.port = 0);
        }
        Ok(())
    }

    /// They follow the default ports. A server with other ports may be one of several, and gets a random range.
    pub fn assign_ports(&mut self) -> Result<(), CliError> {
        let mut taken: BTreeSet<u16> = self.endpoint.ports().into_iter().map(|(_, port)| port).collect();
        let all = self.manifest.disks.iter_mut().flat_map(|(number, disk)| {
            let of_node = (!is_metadata_disk(*number)).then_some(&mut disk.port);
            disk.member.iter_mut().map(|member| &mut member.port).chain(of_node)
        });
        let (lacking, assigned): (Vec<_>, Vec<_>) = all.partition(|port| **port == 0);
        let start = match assigned.first() {
            Some(port) => **port,
            None if self.endpoint.s3_port == DEFAULT_S3_PORT => DEFAULT_S3_PORT + 3,
            None => ports::random_start(),
        };
        taken.extend(assigned.into_iter().map(|port| *port));
        for (free, port) in ports::choose_from(start, lacking.len(), &taken)?.into_iter().zip(lacking) {
            *port = free;
        }
        Ok(())
    }
}
