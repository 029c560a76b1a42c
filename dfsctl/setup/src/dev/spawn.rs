//! Starts one server.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use dfs_types::NodeId;
use dfs_types::limits::GATEWAY_MEMORY_BYTES;
use server_kit::Resources;
use server_kit::sizing::{ASSUMED_CHUNK_SERVERS, transfer_memory_bytes};

use super::layout::{Layout, ServerFolder};
use super::plan::{Plan, Role, Server};
use super::process::Running;
use crate::CliError;

const SOCKET_DIR_VARIABLE: &str = "DFS_SOCKET_DIR";
pub(crate) const TRANSFER_MEMORY_VARIABLE: &str = "DFS_TRANSFER_MEMORY_BYTES";
const GATEWAY_MEMORY_VARIABLE: &str = "DFS_MEMORY_BYTES";
/// A log that is longer than this is renamed when its server starts. One older log is kept.
const MAX_LOG_BYTES: u64 = 64 << 20;

/// How servers are started by one command.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spawning {
    /// The kernel kills them when this process ends. This works only for servers that the main thread or a worker of
    /// the runtime starts, because the signal comes when the thread ends.
    pub die_with_parent: bool,
}

/// Starts a server of the plan. Its settings beyond the plan come from `DFS_*` variables.
pub(super) fn spawn(
    layout: &Layout,
    plan: &Plan,
    server: &Server,
    how: Spawning,
) -> Result<(Child, Running), CliError> {
    let folder = layout.server(&server.id);
    let program = find_program(server.role.word())?;
    let mut command = Command::new(&program);
    command.args(arguments(layout, plan, server, &folder));
    // With one value for all, the servers would use the same port or file.
    for name in ["DFS_METRICS_LISTEN", "DFS_LOG_FILE"] {
        command.env_remove(name);
    }
    // A variable, because the programs of older releases refuse the flag.
    command.env(server_kit::supervisor::VARIABLE, "dev");
    if std::env::var_os(SOCKET_DIR_VARIABLE).is_none() {
        command.envs(socket_dir(layout, plan, server).map(|dir| (SOCKET_DIR_VARIABLE, dir)));
    }
    let share = memory_share(Resources::detect(), plan, server.role);
    if let Some((name, bytes)) = share.filter(|(name, _)| std::env::var_os(name).is_none()) {
        command.env(name, bytes.to_string());
    }
    let log = open_log(&folder.log)?;
    let also = log.try_clone().map_err(|error| CliError::io("sharing the log", error))?;
    command.stdin(Stdio::null()).stdout(also).stderr(log).current_dir(layout.root());
    launch(command, &server.id, how)
        .map_err(|error| error.with_hint(log_hint(&folder.log) + &last_lines(&folder.log, 5)))
}

/// Starts the command of the server `id` in a session of its own.
pub(super) fn launch(mut command: Command, id: &str, how: Spawning) -> Result<(Child, Running), CliError> {
    set_up_child(&mut command, how);
    let mut child = command.spawn().map_err(|error| {
        CliError::io(format!("starting {id} ({})", command.get_program().display()), error)
    })?;
    // A child keeps its pid until we have waited for it, so this is the right process, unless it has ended.
    if let Some(running) = Running::open(child.id() as i32) {
        return Ok((child, running));
    }
    let _ = child.kill();
    let ending = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
    Err(CliError::failed(format!("{id} ended ({ending}) before it was ready")))
}

pub(super) fn log_hint(log: &Path) -> String {
    format!("its log: {}", log.display())
}

/// The last lines of a log.
pub(super) fn last_lines(log: &Path, count: usize) -> String {
    let mut text = Vec::new();
    if let Ok(mut file) = File::open(log) {
        let length = file.metadata().map_or(0, |metadata| metadata.len());
        let _ = file.seek(SeekFrom::Start(length.saturating_sub(8192)));
        let _ = file.take(8192).read_to_end(&mut text);
    }
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].iter().map(|line| format!("\n    {line}")).collect()
}

fn arguments(
    layout: &Layout,
    plan: &Plan,
    server: &Server,
    folder: &ServerFolder,
) -> Vec<std::ffi::OsString> {
    let address = server.address();
    let path = |path: &Path| path.as_os_str().to_owned();
    let mut arguments = Vec::new();
    let mut add = |name: &str, value: std::ffi::OsString| {
        arguments.push(format!("--{name}").into());
        arguments.push(value);
    };
    add("id", server.id.clone().into());
    match (&server.web_address(), &server.peer_address()) {
        (Some(web), _) => {
            add("s3-listen", address.into());
            add("web-listen", web.into());
            if let Some(console) = server.console_address() {
                add("console-listen", console.into());
                add("console-login-codes", path(&folder.login_codes()));
            }
        }
        (None, Some(peers)) => {
            add("gateway-listen", address.into());
            add("listen", peers.into());
            add("identity", path(&folder.dir.join("identity.key")));
        }
        (None, None) => {
            add("data-dir", path(&folder.data));
            add("listen", plan.listen_address(server).into());
            add("advertise", address.into());
        }
    }
    add("ca", path(&layout.ca()));
    add("cert", path(&folder.cert));
    add("key", path(&folder.key));
    match server.role {
        Role::MetadataServer => {
            add("master-key-file", path(&layout.master_key()));
            add("admin-key-file", path(&layout.admin_key()));
            add("initial-members", members(plan).into());
            // These are all members that there ever were, so no older cluster can be anywhere else.
            add("founding-pause-ms", "0".into());
            if let Some(day_ms) = plan.lifecycle_day_ms {
                add("lifecycle-day-ms", day_ms.to_string().into());
            }
        }
        Role::ChunkServer => {
            add("metadata", plan.metadata_addresses().join(",").into());
            if let Some(domain) = &server.domain {
                add("domain", domain.into());
            }
            // Given at every start. The cluster refuses it for a node that has chunks, whose disk may be missing.
            arguments.push("--format-empty".into());
        }
        Role::Gateway => {
            add("metadata", plan.metadata_addresses().join(",").into());
            if let Some(bridge) = plan.of(Role::IpfsBridge).next() {
                add("bridge", bridge.address().into());
            }
        }
        Role::IpfsBridge => add("metadata", plan.metadata_addresses().join(",").into()),
    }
    arguments
}

/// The variable for a server's memory, if the plan has more servers of its role than their default allows for.
fn memory_share(machine: Resources, plan: &Plan, role: Role) -> Option<(&'static str, u64)> {
    let count = plan.of(role).count();
    match role {
        Role::ChunkServer if count > ASSUMED_CHUNK_SERVERS => {
            Some((TRANSFER_MEMORY_VARIABLE, transfer_memory_bytes(machine, count)))
        }
        Role::Gateway if count > 1 => Some((
            GATEWAY_MEMORY_VARIABLE,
            (machine.memory_bytes / 8 / count as u64).max(GATEWAY_MEMORY_BYTES),
        )),
        Role::ChunkServer | Role::Gateway | Role::MetadataServer | Role::IpfsBridge => None,
    }
}

/// A gateway and the chunk server with its number count as one machine. None for other servers, if the path is too long for a
/// socket, and if a proxy stands before the servers, which must see all traffic.
fn socket_dir(layout: &Layout, plan: &Plan, server: &Server) -> Option<PathBuf> {
    let number = server.id.get(1..)?;
    let numbered = |role| plan.of(role).find(|other| other.id.get(1..) == Some(number));
    let (gateway, node) = (numbered(Role::Gateway)?, numbered(Role::ChunkServer)?);
    if plan.listen_ip.is_some() || (server != gateway && server != node) {
        return None;
    }
    let dir = layout.root().join("sockets").join(number);
    transport::local::checked_dir(Some(&dir), Some(&NodeId::new(node.id.as_str()).ok()?)).ok()?
}

/// All metadata servers, also those that came later. A new cluster is formed only if all of these are empty.
fn members(plan: &Plan) -> String {
    let servers = plan.of(Role::MetadataServer);
    servers.map(|server| format!("{}={}", server.id, server.address())).collect::<Vec<_>>().join(",")
}

fn set_up_child(command: &mut Command, how: Spawning) {
    let parent = std::process::id();
    let set_up = move || {
        // In a session of its own, the server gets no Ctrl-C from our terminal and outlives it.
        rustix::process::setsid()?;
        if how.die_with_parent {
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
            // If we were killed before the line above, nobody would send that signal.
            let now = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
            if now != i32::try_from(parent).ok() {
                return Err(rustix::io::Errno::SRCH.into());
            }
        }
        Ok(())
    };
    // SAFETY: between fork and exec only system calls are made (setsid, prctl, getppid); nothing is
    // allocated, locked or freed: errors are bare numbers.
    #[allow(unsafe_code)]
    unsafe {
        command.pre_exec(set_up);
    }
}

fn open_log(path: &Path) -> Result<File, CliError> {
    let doing = |error| CliError::io(format!("opening {}", path.display()), error);
    if std::fs::metadata(path).is_ok_and(|metadata| metadata.len() > MAX_LOG_BYTES) {
        std::fs::rename(path, path.with_extension("log.1")).map_err(doing)?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path).map_err(doing)
}

/// The server's program: beside this one, else on the PATH.
pub(crate) fn find_program(name: &str) -> Result<PathBuf, CliError> {
    let beside = std::env::current_exe().ok().and_then(|exe| Some(exe.parent()?.join(name)));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(name));
    beside.into_iter().chain(on_path).find(|candidate| candidate.is_file()).ok_or_else(|| {
        CliError::failed(format!("the program {name} was found neither beside dfsctl nor on the PATH"))
            .with_hint(match name {
                "ipfs-bridge" => "`IPFS=1 make build` builds it",
                _ => "`make build` builds it",
            })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_log() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        assert_eq!(last_lines(&log, 2), "");
        std::fs::write(&log, "one\ntwo\nthree\n").unwrap();
        assert_eq!(last_lines(&log, 2), "\n    two\n    three");
        assert_eq!(last_lines(&log, 9), "\n    one\n    two\n    three");
    }

    #[test]
    fn a_gateway_shares_a_socket_with_one_chunk_server() {
        let mut plan = Plan::new(String::new());
        plan.add(Role::MetadataServer, 1, None);
        plan.add(Role::ChunkServer, 2, None);
        plan.add(Role::ChunkServer, 3, None);
        plan.add_gateway(4, 5);
        let sharing = |root: &str, plan: &Plan| {
            let layout = Layout::resolve(Some(root.into())).unwrap();
            let line = |server: &Server| {
                Some(format!("{} {}", server.id, socket_dir(&layout, plan, server)?.display()))
            };
            let mut lines: Vec<String> = plan.servers.iter().filter_map(line).collect();
            lines.sort();
            lines
        };
        assert_eq!(sharing("/nowhere/c", &plan), ["g1 /nowhere/c/sockets/1", "n1 /nowhere/c/sockets/1"]);
        assert!(sharing(&format!("/nowhere/{}", "c".repeat(90)), &plan).is_empty());
        plan.listen_ip = Some(std::net::Ipv4Addr::new(127, 0, 0, 2));
        assert!(sharing("/nowhere/c", &plan).is_empty());
    }

    #[test]
    fn many_servers_divide_the_memory_of_their_role() {
        let mut plan = Plan::new(String::new());
        let gib = |plan: &Plan, machine: u64| {
            let machine = Resources { cores: 64, memory_bytes: machine << 30 };
            [Role::ChunkServer, Role::Gateway].map(|role| {
                memory_share(machine, plan, role).map(|(_, bytes)| bytes as f64 / f64::from(1 << 30))
            })
        };
        plan.add(Role::ChunkServer, 1, None);
        plan.add_gateway(20, 21);
        assert_eq!(gib(&plan, 256), [None, None]);
        for port in 2..=16 {
            plan.add(Role::ChunkServer, port, None);
        }
        plan.add_gateway(22, 23);
        assert_eq!([gib(&plan, 256), gib(&plan, 2)], [[Some(4.0), Some(16.0)], [Some(1.0), Some(0.5)]]);
    }

    #[test]
    fn arguments_follow_the_plan() {
        let layout = Layout::resolve(Some("/nowhere/c".into())).unwrap();
        let mut plan = Plan::new(String::new());
        for port in 1..=3 {
            plan.add(Role::MetadataServer, port, None);
        }
        plan.add(Role::MetadataServer, 4, None);
        plan.add(Role::MetadataServer, 5, None);
        plan.add(Role::ChunkServer, 6, Some("rack".into()));
        plan.add_gateway(7, 8);
        let line_of = |plan: &Plan, id: &str| {
            let server = plan.servers.iter().find(|server| server.id == id).unwrap();
            let all = arguments(&layout, plan, server, &layout.server(id));
            all.into_iter().map(|arg| arg.into_string().unwrap()).collect::<Vec<_>>().join(" ")
        };
        let line = |id: &str| line_of(&plan, id);
        assert_eq!(
            line("m5"),
            "--id m5 --data-dir /nowhere/c/m5/data --listen 127.0.0.1:5 --advertise 127.0.0.1:5 \
             --ca /nowhere/c/ca.pem --cert /nowhere/c/m5/cert.pem --key /nowhere/c/m5/key.pem \
             --master-key-file /nowhere/c/master.key --admin-key-file /nowhere/c/admin.key \
             --initial-members m1=127.0.0.1:1,m2=127.0.0.1:2,m3=127.0.0.1:3,m4=127.0.0.1:4,m5=127.0.0.1:5 \
             --founding-pause-ms 0"
        );
        assert!(line("n1").contains("--listen 127.0.0.1:6 --advertise 127.0.0.1:6"));
        // Once, m1 to m3 knew only each other. When all three had lost their disks, they formed a second cluster beside the
        // one of m4 and m5.
        assert!(line("m1").contains(",m4=127.0.0.1:4,m5=127.0.0.1:5 "));
        let metadata = "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3,127.0.0.1:4,127.0.0.1:5";
        assert!(line("n1").ends_with(&format!("--metadata {metadata} --domain rack --format-empty")));

        assert_eq!(
            line("g1"),
            format!(
                "--id g1 --s3-listen 127.0.0.1:7 --web-listen 127.0.0.1:8 --ca /nowhere/c/ca.pem \
                 --cert /nowhere/c/g1/cert.pem --key /nowhere/c/g1/key.pem --metadata {metadata}"
            )
        );

        plan.add_bridge(9, 10);
        let line = |id: &str| line_of(&plan, id);
        assert!(line("g1").ends_with(" --bridge 127.0.0.1:9"));
        assert_eq!(
            line("b1"),
            format!(
                "--id b1 --gateway-listen 127.0.0.1:9 --listen 127.0.0.1:10 --identity /nowhere/c/b1/identity.key \
                 --ca /nowhere/c/ca.pem --cert /nowhere/c/b1/cert.pem --key /nowhere/c/b1/key.pem \
                 --metadata {metadata}"
            )
        );

        let apart = Plan { listen_ip: Some(std::net::Ipv4Addr::new(127, 0, 0, 2)), ..plan };
        let all = arguments(&layout, &apart, &apart.servers[0], &layout.server("m1"));
        let all: Vec<_> = all.into_iter().map(|arg| arg.into_string().unwrap()).collect();
        assert!(all.join(" ").contains("--listen 127.0.0.2:1 --advertise 127.0.0.1:1"));
    }
}
