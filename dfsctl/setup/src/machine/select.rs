//! What an operator means by a name: a machine, one server, or a host.

use cluster_health::machines::{Machine, Server, host_of};
use dfs_client::v1::ServerRole;

use crate::{CliError, Exit};

pub(super) fn normalized(typed: &str) -> String {
    host_of(typed.trim().trim_start_matches("https://").trim_end_matches('/'))
}

/// The servers of this name, as a machine.
pub(super) fn server(all: &[Machine], name: &str) -> Option<Machine> {
    let servers = all.iter().flat_map(|machine| &machine.servers);
    let servers: Vec<_> = servers.filter(|server| server.name == name).cloned().collect();
    (!servers.is_empty()).then(|| Machine { name: name.to_owned(), servers })
}

pub(super) fn at_host<'m>(all: &'m [Machine], host: &str) -> Vec<&'m Machine> {
    all.iter().filter(|machine| machine.host() == host || machine.hosts().contains(host)).collect()
}

/// A host that two machines have is refused: one may have replaced the other.
pub(super) fn find(all: &[Machine], typed: &str) -> Result<Option<Machine>, CliError> {
    let name = normalized(typed);
    if let Some(found) =
        all.iter().find(|machine| machine.name == name).cloned().or_else(|| server(all, &name))
    {
        return Ok(Some(found));
    }
    match at_host(all, &name)[..] {
        [] => Ok(None),
        [machine] if machine.hosts().len() > 1 => {
            let servers = machine.servers.iter().filter(|server| server.host == name).cloned().collect();
            Ok(Some(Machine { name, servers }))
        }
        [machine] => Ok(Some(machine.clone())),
        _ => Err(is_host_of(all, &name)),
    }
}

pub(super) fn is_host_of(all: &[Machine], host: &str) -> CliError {
    let names: Vec<&str> = at_host(all, host).iter().map(|machine| machine.name.as_str()).collect();
    CliError::usage(format!("{host} is the host of {}: name the machine that you mean", names.join(" and ")))
}

pub(super) fn not_found(typed: &str) -> CliError {
    let error = CliError::failed(format!("the cluster has no machine, host or server {:?}", typed.trim()));
    CliError { exit: Exit::NotFound, code: "not_found", ..error }.with_hint("`dfsctl machine ls` lists them")
}

/// With all that goes off together with it: servers that run on its host under the name of another machine.
pub(super) fn find_to_stop(all: &[Machine], typed: &str) -> Result<Machine, CliError> {
    let mut found = find(all, typed)?.ok_or_else(|| not_found(typed))?;
    if all.contains(&found) {
        // The address of a gateway is too uncertain: those of release 0.9 may all be at 127.0.0.1.
        let (hosts, mut running) = (found.hosts(), Vec::new());
        for other in all.iter().filter(|other| other.name != found.name) {
            let is_there = |server: &&Server| {
                hosts.contains(if server.role == ServerRole::Gateway {
                    other.host()
                } else {
                    server.host.as_str()
                })
            };
            running.extend(other.servers.iter().filter(|server| server.is_up).filter(is_there).cloned());
        }
        found.servers.extend(running);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_as_people_type_them_and_never_guessed() {
        let machine = |name: &str, host: &str, is_up| Machine {
            name: name.into(),
            servers: vec![Server {
                name: format!("{name}-disk1"),
                role: ServerRole::Chunk,
                host: host.into(),
                is_up,
            }],
        };
        let mut alike = machine("n", "n.east", true);
        alike.servers.push(Server {
            name: "n-disk2".into(),
            host: "n.west".into(),
            ..alike.servers[0].clone()
        });
        let all = [
            alike,
            machine("a", "a.example", true),
            machine("b", "b.example", false),
            machine("b2", "b.example", true),
            machine("extra", "a.example", true),
            machine("c", "c.example", true),
        ];
        let servers = |typed| {
            let found = find_to_stop(&all, typed).map_err(|error| error.exit)?;
            Ok::<_, Exit>(found.servers.into_iter().map(|server| server.name).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(servers(" A "), Ok("a-disk1 extra-disk1".to_owned()));
        assert_eq!(servers("a-disk1"), Ok("a-disk1".to_owned()));
        assert_eq!(servers("n.west"), Ok("n-disk2".to_owned()));
        assert_eq!(servers("b2"), Ok("b2-disk1".to_owned()));
        assert_eq!(servers("https://C.example.:8080/"), Ok("c-disk1".to_owned()));
        assert_eq!((servers("b.example"), servers("")), (Err(Exit::Usage), Err(Exit::NotFound)));
    }
}
