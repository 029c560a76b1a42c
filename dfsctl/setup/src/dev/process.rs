//! The processes of servers. They are found again whatever happened to dfsctl, and nobody else's process gets a signal.
//!
//! A process is recognised by pid, start time and boot, or by its arguments: the program, and the data directory or the key
//! of the server. A pidfd is opened before this check and used for the signal, so a new process with the same pid is never
//! hit.
//!
//! A process that was killed does not run any more, but it may exist for seconds: the kernel first finishes what it writes to
//! the disk. Until its last thread has ended it can hold the port and the disk, so no other one is started.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::layout::Layout;
use super::plan::{ProcessRecord, Server};

/// The unit of times in /proc, the same on every Linux.
const TICKS_PER_SECOND: u64 = 100;
/// The place of SIGKILL, which has the number 9, in the sets of signals in /proc.
const KILL_BIT: u64 = 1 << 8;

/// A process of a server. It ran when it was opened, unless it comes from [`processes_of`].
pub(super) struct Running {
    pub pid: i32,
    start_ticks: u64,
    fd: OwnedFd,
}

/// The running process of a server, also if it was not `dfsctl dev` that started it.
pub(super) fn find(layout: &Layout, server: &Server) -> Option<Running> {
    processes_of(layout, server).find(Running::is_alive)
}

/// All processes of a server that have not ended: usually the one that runs. One that was killed a moment ago can be among
/// them.
pub(super) fn processes_of(layout: &Layout, server: &Server) -> impl Iterator<Item = Running> {
    let folder = layout.server(&server.id);
    let (option, path) =
        if server.role.keeps_data() { ("--data-dir", folder.data) } else { ("--key", folder.key) };
    let program = server.role.word();
    let is_meant = move |pid: i32| is_server(pid, program, option, &path);
    let recorded = server.process.as_ref().filter(|record| record.boot_id == boot_id()).and_then(|record| {
        let process = Running::open_any(record.pid)?;
        // One that is about to end may have no arguments any more.
        let is_ours =
            process.start_ticks == record.start_ticks && (is_meant(record.pid) || !process.is_alive());
        is_ours.then_some(process)
    });
    let recorded_pid = recorded.as_ref().map(|process| process.pid);
    // It may have been started by a dfsctl that was killed before it noted the process.
    let others = pids().filter_map(move |pid| {
        if Some(pid) == recorded_pid || !is_meant(pid) {
            return None;
        }
        let process = Running::open_any(pid)?;
        is_meant(pid).then_some(process)
    });
    recorded.into_iter().chain(others).filter(|process| !process.has_ended())
}

impl Running {
    /// Opens a process that runs.
    pub fn open(pid: i32) -> Option<Self> {
        Self::open_any(pid).filter(Self::is_alive)
    }

    /// The same for one that may have ended, if nobody has waited for it yet.
    fn open_any(pid: i32) -> Option<Self> {
        let pid_or_none = if pid > 0 { Pid::from_raw(pid) } else { None };
        let fd = pidfd_open(pid_or_none?, PidfdFlags::empty()).ok()?;
        Some(Self { pid, start_ticks: start_ticks(pid)?, fd })
    }

    pub fn record(&self) -> ProcessRecord {
        ProcessRecord {
            pid: self.pid,
            start_ticks: self.start_ticks,
            boot_id: boot_id(),
            started: crate::format::time(started_unix_ms(self.start_ticks)),
        }
    }

    /// Sends a signal. It is not an error if the process has ended meanwhile.
    pub fn signal(&self, signal: Signal) -> std::io::Result<()> {
        match pidfd_send_signal(&self.fd, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether it runs. One that was killed does not, also if it has not ended yet.
    pub fn is_alive(&self) -> bool {
        start_ticks(self.pid) == Some(self.start_ticks) && !is_ending(self.pid)
    }

    /// Whether all its threads have ended. When a process ends, the first one is often gone before the others.
    pub fn has_ended(&self) -> bool {
        let at_once = Timespec::default();
        poll(&mut [PollFd::new(&self.fd, PollFlags::IN)], Some(&at_once)).is_ok_and(|ended| ended > 0)
    }

    /// Waits until all its threads have ended.
    pub async fn ended(&self) -> std::io::Result<()> {
        let fd = self.fd.try_clone()?;
        // SAFETY: the descriptor is owned by the value that is registered, so it is open for as long as
        // it is registered.
        #[allow(unsafe_code)]
        let registered = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) };
        registered?.readable().await.map(drop)
    }
}

fn pids() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Whether a process runs `program` with this option.
pub(super) fn is_server(pid: i32, program: &str, option: &str, path: &Path) -> bool {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let args: Vec<&OsStr> = line.split(|byte| *byte == 0).map(OsStr::from_bytes).collect();
    let runs = args.first().is_some_and(|first| Path::new(first).file_name() == Some(OsStr::new(program)));
    runs && args.windows(2).any(|pair| pair[0] == option && pair[1] == path)
}

/// When a process started, in clock ticks since boot. `None` if there is none with this pid.
fn start_ticks(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may hold spaces and parentheses itself.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(19)?.parse().ok()
}

/// Whether a process was killed or is about to end. SIGKILL stays pending until the end of a process. One that ends by itself
/// first gives back its memory, and one that has crashed writes it to the disk.
fn is_ending(pid: i32) -> bool {
    let Ok(status) = std::fs::read(format!("/proc/{pid}/status")) else { return true };
    let status = String::from_utf8_lossy(&status);
    let is_killed =
        |pending| u64::from_str_radix(field(&status, pending), 16).is_ok_and(|set| set & KILL_BIT != 0);
    let has_memory = !field(&status, "VmSize:").is_empty();
    !has_memory || is_killed("SigPnd:") || is_killed("ShdPnd:") || field(&status, "CoreDumping:") == "1"
}

/// What stands behind this name in /proc/PID/status.
fn field<'a>(status: &'a str, name: &str) -> &'a str {
    status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim()
}

/// The kernel draws a new id at each boot. Start times can be compared only within one boot.
fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

fn started_unix_ms(start_ticks: u64) -> u64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let boot =
        stat.lines().find_map(|line| line.strip_prefix("btime ")).and_then(|boot| boot.parse::<u64>().ok());
    boot.unwrap_or(0) * 1000 + start_ticks * 1000 / TICKS_PER_SECOND
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::plan::{Plan, Role};
    use std::io::Write;
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command, Stdio};
    use std::time::Duration;
    use tokio::time::timeout;

    /// A process with a server's arguments that does nothing until its input ends.
    fn start(dir: &Path, program: &str, data: &Path) -> Child {
        start_with(dir, program, "--data-dir", data)
    }

    fn start_with(dir: &Path, program: &str, option: &str, path: &Path) -> Child {
        let mut command = Command::new("/bin/sh");
        command.arg0(dir.join(program)).args(["-c", "read line", "sh", option]).arg(path);
        command.stdin(Stdio::piped()).spawn().unwrap()
    }

    fn cluster(dir: &Path) -> (Layout, Plan) {
        let layout = Layout::resolve(Some(dir.to_owned())).unwrap();
        let mut plan = Plan::new(String::new());
        plan.add(Role::ChunkServer, 1, None);
        (layout, plan)
    }

    async fn until_it_runs(layout: &Layout, server: &Server) -> Running {
        loop {
            match find(layout, server) {
                Some(running) => return running,
                None => tokio::task::yield_now().await,
            }
        }
    }

    #[tokio::test]
    async fn a_server_is_found_by_its_record_and_without() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        assert!(find(&layout, &plan.servers[0]).is_none());
        let data = layout.server("n1").data;
        let mut child = start(dir.path(), "chunk-server", &data);
        let running = until_it_runs(&layout, &plan.servers[0]).await;
        assert_eq!(running.pid, child.id() as i32);
        let record = running.record();
        assert!(record.started.starts_with("20") && record.start_ticks > 0);
        plan.servers[0].process = Some(record);
        assert_eq!(find(&layout, &plan.servers[0]).unwrap().pid, running.pid);

        running.signal(Signal::KILL).unwrap();
        running.ended().await.unwrap();
        // A process that has ended does not count as running, whether its parent has waited for it or not. A
        // signal that comes too late is not an error.
        assert!(!running.is_alive() && find(&layout, &plan.servers[0]).is_none());
        child.wait().unwrap();
        assert!(!running.is_alive() && find(&layout, &plan.servers[0]).is_none());
        running.signal(Signal::KILL).unwrap();
    }

    #[tokio::test]
    async fn a_foreign_process_is_never_taken_for_a_server() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        let data = layout.server("n1").data;
        // A process of another program, and one of another cluster. Each has the pid that the record names.
        for (program, data) in [("nano", data.clone()), ("chunk-server", dir.path().join("other/n1/data"))] {
            let mut child = start(dir.path(), program, &data);
            plan.servers[0].process = Running::open(child.id() as i32).map(|running| running.record());
            assert!(plan.servers[0].process.is_some());
            assert!(find(&layout, &plan.servers[0]).is_none(), "{program}");
            child.kill().unwrap();
            child.wait().unwrap();
        }
        assert!(Running::open(0).is_none() && Running::open(-1).is_none());
    }

    /// `dfsctl dev up` took a server that had just been killed for one that runs. So it did not start it, and failed when it was
    /// gone.
    #[tokio::test]
    async fn a_killed_process_does_not_run_although_it_has_not_ended() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        let server = &mut plan.servers[0];
        // Most of these processes still exist when they are looked for.
        for _ in 0..30 {
            let mut child = start(dir.path(), "chunk-server", &layout.server("n1").data);
            server.process = Some(until_it_runs(&layout, server).await.record());
            child.kill().unwrap();
            assert!(find(&layout, server).is_none());
            for killed in processes_of(&layout, server) {
                killed.ended().await.unwrap();
            }
            assert!(child.try_wait().unwrap().is_some(), "nothing is left of it");
        }
    }

    /// Set for the process of the next test.
    const FIRST_THREAD_ENDS: &str = "DFS_TEST_FIRST_THREAD_ENDS";

    /// Ends the thread that it interrupts.
    extern "C" fn end_this_thread(_: libc::c_int) {
        // SAFETY: nothing else uses what the thread has.
        #[allow(unsafe_code)]
        unsafe {
            libc::syscall(libc::SYS_exit, 0);
        }
    }

    /// A server was started again while threads of the one before still held its port: "in use by another process".
    #[tokio::test]
    async fn a_process_has_ended_when_all_its_threads_have() {
        if std::env::var_os(FIRST_THREAD_ENDS).is_some() {
            // It goes on when the other process has opened this one.
            std::io::stdin().read_line(&mut String::new()).unwrap();
            // SAFETY: the handler makes one call to the system. The first thread only waits for the end of this test.
            #[allow(unsafe_code)]
            unsafe {
                libc::signal(libc::SIGUSR1, end_this_thread as *const () as libc::sighandler_t);
                let first = libc::getpid();
                libc::syscall(libc::SYS_tgkill, first, first, libc::SIGUSR1);
            }
            let _ = std::io::stdin().read_line(&mut String::new());
            std::process::exit(0);
        }
        let name = "dev::process::tests::a_process_has_ended_when_all_its_threads_have";
        let mut command = Command::new(std::env::current_exe().unwrap());
        // The first thread does not run the tests itself, because there may be two at a time.
        command.args(["--exact", name, "--test-threads=2"]).env(FIRST_THREAD_ENDS, "1");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        let server = &mut plan.servers[0];
        server.process = Running::open(child.id() as i32).map(|running| running.record());
        assert!(server.process.is_some());
        let mut input = child.stdin.take().unwrap();
        input.write_all(b"\n").unwrap();
        while !is_ending(child.id() as i32) {
            tokio::task::yield_now().await;
        }
        assert!(find(&layout, server).is_none());
        let ending = processes_of(&layout, server).next().expect("its other thread goes on");
        assert!(timeout(Duration::from_millis(20), ending.ended()).await.is_err());
        assert!(child.try_wait().unwrap().is_none());
        drop(input);
        ending.ended().await.unwrap();
        assert!(ending.has_ended() && child.try_wait().unwrap().is_some());
    }

    #[tokio::test]
    async fn a_gateway_is_found_by_its_key() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        plan.add_gateway(2, 3);
        let mut child = start_with(dir.path(), "gateway", "--key", &layout.server("g1").key);
        assert_eq!(until_it_runs(&layout, &plan.servers[1]).await.pid, child.id() as i32);
        assert!(find(&layout, &plan.servers[0]).is_none());
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// If the start time differs, or if the machine was started again, a process with the same pid is another
    /// one. But if it has the arguments of our server, it is our server.
    #[tokio::test]
    async fn a_stale_record_is_seen_through() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, mut plan) = cluster(dir.path());
        let mut child = start(dir.path(), "chunk-server", &layout.server("n1").data);
        let running = until_it_runs(&layout, &plan.servers[0]).await;
        let mut record = running.record();
        record.start_ticks += 1;
        record.boot_id = "another boot".into();
        plan.servers[0].process = Some(record);
        let found = find(&layout, &plan.servers[0]).unwrap();
        assert_eq!((found.pid, found.start_ticks), (running.pid, running.start_ticks));
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
