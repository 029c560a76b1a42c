//! What an operator means by a name: a machine, one server, or a host.

use cluster_health::machines::{Machine, host_of};
use dfs_client::v1::ServerRole;

use crate::{CliError, Exit};

pub(super) fn normalized(typed: &str) -> String {
    host_of(typed.trim().trim_start_matches("https://").trim_end_matches('/'))
}

/// A single server comes as a machine of its name. A host that two machines have is refused: one may have replaced the other.
pub(super) fn find(all: &[Machine], typed: &str) -> Result<Option<Machine>, CliError> {
    let name = normalized(typed);
    if let Some(machine) = all.iter().find(|machine| machine.name == name) {
        return Ok(Some(machine.clone()));
    }
    let servers = all.iter().flat_map(|machine| &machine.servers);
    let servers: Vec<_> = servers.filter(|server| server.name == name).cloned().collect();
    if !servers.is_empty() {
        return Ok(Some(Machine { name, servers }));
    }
    let at_host: Vec<&Machine> = all.iter().filter(|machine| machine.host() == name).collect();
    if at_host.len() > 1 {
        let names: Vec<&str> = at_host.iter().map(|machine| machine.name.as_str()).collect();
        return Err(CliError::usage(format!(
            "{name} is the host of {}: name one of them",
            names.join(" and ")
        )));
    }
    Ok(at_host.first().map(|machine| (*machine).clone()))
}

pub(super) fn not_found(typed: &str) -> CliError {
    let error = CliError::failed(format!("the cluster has no machine, host or server {:?}", typed.trim()));
    CliError { exit: Exit::NotFound, code: "not_found", ..error }.with_hint("`dfsctl machine ls` lists them")
}

/// With all that goes off together with it: servers that run on its host under the name of another machine.
pub(super) fn find_to_stop(all: &[Machine], typed: &str) -> Result<Machine, CliError> {
    let mut found = find(all, typed)?.ok_or_else(|| not_found(typed))?;
    // The address of a gateway is too uncertain: those of release 0.9 may all be at 127.0.0.1.
    let has_host = found.servers.iter().any(|server| server.role != ServerRole::Gateway);
    if has_host && all.contains(&found) {
        let others = all.iter().filter(|other| other.name != found.name && other.host() == found.host());
        let running: Vec<_> =
            others.flat_map(|other| &other.servers).filter(|server| server.is_up).cloned().collect();
        found.servers.extend(running);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use cluster_health::machines::Server;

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
        let all = [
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
        assert_eq!(servers("b2"), Ok("b2-disk1".to_owned()));
        assert_eq!(servers("https://C.example.:8080/"), Ok("c-disk1".to_owned()));
        assert_eq!((servers("b.example"), servers("")), (Err(Exit::Usage), Err(Exit::NotFound)));
    }
}
