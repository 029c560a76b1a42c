//! Whether this machine is the one that a host name means, and which of its ports are free.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream, lookup_host};

use crate::{CliError, Exit};

pub(crate) const CHUNK_PORTS: Range<u16> = 3001..4001;
const IN_USE: &str = "is in use on this machine";
const SELF_TEST: Duration = Duration::from_secs(5);

pub(super) struct PortAllocator {
    /// All addresses of the family in which the host is reached.
    pub listen_ip: IpAddr,
    taken: BTreeSet<u16>,
}

impl PortAllocator {
    /// `taken`: those of this machine's servers, which may be stopped now.
    pub async fn new(host: &str, taken: BTreeSet<u16>) -> Result<Self, CliError> {
        let mut found = lookup_host((host, 0)).await.map_err(|error| {
            CliError::io(format!("looking up {host}"), error)
                .with_hint("use a name that every machine can resolve, or an IP address")
        })?;
        let has_v4 = found.any(|address| address.is_ipv4());
        Ok(Self {
            listen_ip: if has_v4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() },
            taken,
        })
    }

    fn try_take(&mut self, port: u16) -> bool {
        std::net::TcpListener::bind((self.listen_ip, port)).is_ok() && self.taken.insert(port)
    }

    /// `remedy`: how the operator chooses another one.
    pub fn take(&mut self, port: u16, remedy: &str) -> Result<u16, CliError> {
        let why = match port {
            ..1024 => "needs privileges that only a gateway has",
            _ if self.try_take(port) => return Ok(port),
            _ => IN_USE,
        };
        Err(refusal(port, why, remedy))
    }

    /// A gateway's unit may also listen below 1024.
    pub fn take_for_gateway(&mut self, port: u16, remedy: &str) -> Result<u16, CliError> {
        match port {
            1..1024 if self.try_take(port) => Ok(port),
            1..1024 => Err(refusal(port, IN_USE, remedy)),
            _ => self.take(port, remedy),
        }
    }

    pub fn take_for_chunk_server(&mut self) -> Result<u16, CliError> {
        self.take_from(CHUNK_PORTS.start)
    }

    pub fn take_from(&mut self, first: u16) -> Result<u16, CliError> {
        let free = (first..first.saturating_add(1000)).find(|port| self.try_take(*port));
        free.ok_or_else(|| CliError::failed(format!("none of 1000 ports from {first} on is free")))
    }

    /// Calls itself at `host`. That catches a join line in the wrong terminal before its token is spent.
    pub async fn must_be_reached_at(&self, host: &str, port: u16) -> Result<(), CliError> {
        let call = async {
            let listener = TcpListener::bind((self.listen_ip, port)).await?;
            tokio::try_join!(TcpStream::connect((host, port)), listener.accept())
        };
        match tokio::time::timeout(SELF_TEST, call).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(CliError::usage(format!("this machine is not reached at {host}, port {port}"))
                .with_hint(format!(
                    "run this command on {host}. If this is {host}, check its address and its firewall"
                ))),
        }
    }
}

fn refusal(port: u16, why: &str, remedy: &str) -> CliError {
    let error = CliError { exit: Exit::Conflict, ..CliError::failed(format!("port {port} {why}")) };
    error.with_hint(format!("choose another one {remedy}"))
}
