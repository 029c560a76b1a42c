//! What `dfsctl cluster restore --list` says about the machines of a backup.

use std::collections::BTreeMap;

use cluster_health::machines::machine_of;
use dfs_client::v1::ServerRole;
use dfs_transfer::backup::{Backup, ServerRecord};
use serde_json::{Value, json};

use super::content_report::add_fields;
use crate::interrupted::quoted;
use crate::machine::network::CHUNK_PORTS;
use crate::pki::split_address;
use crate::{format, table};

fn host(server: &ServerRecord) -> String {
    split_address(&server.address).map(|(host, _)| host).unwrap_or_default()
}

fn machine(server: &ServerRecord) -> String {
    machine_of(&server.name).map_or_else(|| host(server), str::to_owned)
}

/// The name of the machine that has all members and nodes.
pub(crate) fn only_machine(backup: &Backup) -> Option<&str> {
    let machine = machine_of(&backup.member)?;
    let mut servers = backup.topology.iter().filter(|server| server.role != ServerRole::Gateway.word());
    servers.all(|server| machine_of(&server.name) == Some(machine)).then_some(machine)
}

pub(super) fn to_json(backup: Option<&Backup>) -> Value {
    let server = |server: &ServerRecord| {
        let mut value = json!(server);
        add_fields(&mut value, json!({ "machine": machine(server) }));
        value
    };
    json!({
        "cluster_id": backup.map(|backup| &backup.cluster_id),
        "taken": backup.map(|backup| &backup.taken),
        "servers": backup.iter().flat_map(|backup| &backup.topology).map(server).collect::<Vec<_>>(),
    })
}

/// `source`: the backup and its flags, quoted for a shell.
pub(super) fn to_text(backup: &Backup, source: &str) -> String {
    let head = format::printable(&format!(
        "Cluster {} as of {}, with {} files. It needs the master key {}.",
        backup.cluster_id, backup.taken, backup.user_files, backup.master_key_id
    ));
    let mut servers: Vec<_> = backup.topology.iter().collect();
    servers.sort_by_cached_key(|server| (machine(server), server.name.clone()));
    let row = |server: &&ServerRecord| {
        let disk = match server.capacity {
            0 => String::new(),
            capacity => format!("{} of {}", format::size(server.used), format::size(capacity)),
        };
        [&machine(server), &server.name, &server.role, &server.address, &server.domain, &server.zone, &disk]
            .map(|cell| if cell.is_empty() { "-".to_owned() } else { format::printable(cell) })
    };
    let header = ["MACHINE", "SERVER", "ROLE", "ADDRESS", "DOMAIN", "ZONE", "DISK"];
    let body = match servers.is_empty() {
        true => format::printable(&format!(
            "Its release has recorded only the metadata server {} at {}. The restore lists the chunk servers.",
            backup.member, backup.address
        )),
        false => table::table(header, &["ROLE", "DISK"], servers.iter().map(row)),
    };
    if let Some(disks) = served_disks(backup) {
        let folders: Vec<String> = (1..=disks).map(|number| format!("DIR{number}")).collect();
        let line = format::printable(&format!("dfsctl serve {} --restore {source}", folders.join(" ")));
        return format!(
            "{head}\n\n{body}\n\nTo bring it back, stop the server, and name a folder for each disk. Name the disks that have \
             survived, and\nan empty folder for each lost one. Add `--kit DIR` with the recovery kit, unless a surviving disk has \
             it:\n\n  {line}"
        );
    }
    let line = format!("dfsctl cluster init {} --restore {source} --kit recovery-kit", init_machines(backup));
    format!(
        "{head}\n\n{body}\n\nTo bring it back, as root on the first machine, with a --disk for each of its mount points:\n\n  {}",
        format::printable(&line)
    )
}

/// The number of disks, if the backup is of `dfsctl serve` alone. No backup names its supervisor, but the chunk servers of
/// `cluster init` have ports of their own.
fn served_disks(backup: &Backup) -> Option<usize> {
    only_machine(backup)?;
    let nodes = backup.topology.iter().filter(|server| server.role == ServerRole::Chunk.word());
    let ports: Vec<u16> = nodes.filter_map(|node| Some(split_address(&node.address)?.1)).collect();
    (!ports.is_empty() && !ports.iter().any(|port| CHUNK_PORTS.contains(port))).then_some(ports.len())
}

/// Those with a metadata server first, because `cluster init` gives the first ones all roles. Then the disks of the first.
fn init_machines(backup: &Backup) -> String {
    let mut machines = BTreeMap::new();
    for server in backup.topology.iter().filter(|server| server.role != ServerRole::Gateway.word()) {
        let is_member = server.role == ServerRole::Metadata.word();
        let place = if is_member && !server.address.ends_with(":8080") {
            server.address.clone()
        } else {
            host(server)
        };
        let word = match machine_of(&server.name) {
            Some(name) if place.split('.').next() != Some(name) => format!("{name}={place}"),
            _ => place,
        };
        let entry = machines.entry(host(server)).or_insert((true, word.clone()));
        if is_member {
            *entry = (false, word);
        }
    }
    let mut machines: Vec<_> =
        machines.into_iter().map(|(host, (is_late, word))| (is_late, word, host)).collect();
    machines.sort();
    let Some((.., first)) = machines.first() else { return "HOST HOST HOST --disk /mnt/disk1".to_owned() };
    let is_disk = |server: &&ServerRecord| server.role == ServerRole::Chunk.word() && host(server) == *first;
    let disks = (1..=backup.topology.iter().filter(is_disk).count().max(1))
        .map(|number| format!("--disk /mnt/disk{number}"));
    machines.iter().map(|(_, word, _)| quoted(word)).chain(disks).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_names_each_machine_once_and_members_first() {
        let server = |name: &str, role: ServerRole, address: &str| ServerRecord {
            name: name.into(),
            role: role.word().into(),
            address: address.into(),
            ..Default::default()
        };
        let topology = vec![
            server("a-disk1", ServerRole::Chunk, "a.example:3001"),
            server("b-disk1", ServerRole::Chunk, "b.example:3001"),
            server("b-disk3", ServerRole::Chunk, "b.example:3002"),
            server("b-meta", ServerRole::Metadata, "b.example:8080"),
            server("b-gateway", ServerRole::Gateway, "127.0.0.1:9000"),
            server("c2-meta", ServerRole::Metadata, "c.example:7000"),
        ];
        let backup = Backup { topology, member: "\u{1b}[2J".into(), ..Backup::default() };
        assert_eq!(
            init_machines(&backup),
            "b.example c2=c.example:7000 a.example --disk /mnt/disk1 --disk /mnt/disk2"
        );
        let old = to_text(&Backup { topology: Vec::new(), ..backup }, "dir");
        assert!(old.contains("init HOST HOST HOST") && !old.contains('\u{1b}'), "{old}");
    }
}
