//! dfsctl as people use it, against a cluster in this process.

mod balance;
mod blank_files;
mod countdown;
mod help;
mod input;
mod ipfs;
mod restoring;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use fake_cluster::{self as fake, Cluster};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

const MIB: usize = 1 << 20;

struct Shell {
    dir: tempfile::TempDir,
    cluster: Cluster,
}

impl Shell {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(3).await;
        std::fs::write(dir.path().join("ca.pem"), &cluster.ca_pem).unwrap();
        std::fs::write(dir.path().join("key"), "dfs_test_key\n").unwrap();
        let config = format!(
            "cluster_id = \"{}\"\nmetadata = {:?}\nca = \"ca.pem\"\napi_key_file = \"key\"\n",
            fake::CLUSTER,
            cluster.metadata
        );
        std::fs::write(dir.path().join("dfsctl.toml"), config).unwrap();
        std::fs::create_dir(dir.path().join("work")).unwrap();
        Self { dir, cluster }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("work").join(name)
    }

    fn write(&self, name: &str, content: &[u8]) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    fn command(&self, args: &[&str]) -> Command {
        self.program(env!("CARGO_BIN_EXE_dfsctl"), args)
    }

    /// dfsctl as a shell begins it after it has run `first`, which sets a limit or the like.
    fn command_after(&self, first: &str, args: &[&str]) -> Command {
        let line = format!("{first}; exec \"$0\" \"$@\"");
        let shell = ["-c", line.as_str(), env!("CARGO_BIN_EXE_dfsctl")];
        self.program("/bin/sh", &[&shell[..], args].concat())
    }

    fn program(&self, program: &str, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .args(args)
            .current_dir(self.dir.path().join("work"))
            .env_clear()
            .env("DFSCTL_CONFIG", self.dir.path().join("dfsctl.toml"))
            .env("XDG_STATE_HOME", self.dir.path().join("state"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    async fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().await.unwrap()
    }

    /// Runs dfsctl, which must succeed. Returns what it printed.
    async fn ok(&self, args: &[&str]) -> Vec<u8> {
        let output = self.run(args).await;
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    async fn json(&self, args: &[&str]) -> Value {
        let args = [args, &["--output", "json"]].concat();
        serde_json::from_slice(&self.ok(&args).await).unwrap()
    }

    /// Runs dfsctl, which must end with this exit code. Returns its error output.
    async fn fails(&self, code: i32, args: &[&str]) -> String {
        let output = self.run(args).await;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {said}");
        said
    }
}

fn tree(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut files, mut waiting) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                waiting.push(path);
            } else {
                files.insert(path.strip_prefix(root).unwrap().to_owned(), std::fs::read(path).unwrap());
            }
        }
    }
    files
}

fn content(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&length.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_goes_in_and_comes_out() {
    let shell = Shell::new().await;
    for number in 0..300usize {
        let name = format!("tree/{}/ü {number} -", number % 7);
        shell.write(&name, &content(number * 211));
    }
    for name in ["tree/-rf", "tree/--help", "tree/empty", "tree/a b/c\nd"] {
        shell.write(name, if name.ends_with("empty") { b"" } else { name.as_bytes() });
    }
    shell.write("tree/large", &content(9 * MIB));
    let before = tree(&shell.path("tree"));

    let report = shell.json(&["put", "-r", "tree", "dfs://bucket/copy"]).await;
    assert_eq!(report["files"].as_array().unwrap().len(), before.len());
    assert!(report["longest_call_ms"].is_u64(), "{report}");
    shell.ok(&["get", "-r", "dfs://bucket/copy", "out"]).await;
    assert!(tree(&shell.path("out")) == before);
    // Like `cp`, it copies into a directory that exists. With -T the copy takes the place of that directory.
    shell.ok(&["get", "-r", "/bucket/copy/", "out"]).await;
    assert!(tree(&shell.path("out/copy")) == before);
    shell.ok(&["put", "-r", "-T", "tree", "dfs://bucket/copy"]).await;
    shell.ok(&["put", "-r", "tree", "dfs://bucket/copy"]).await;
    assert!(shell.cluster.world.lock().metadata.files.contains_key("/bucket/copy/tree/-rf"));

    let listed = shell.json(&["ls", "-r", "dfs://bucket/copy/a b"]).await;
    assert_eq!(listed["entries"][0]["path"], "dfs://bucket/copy/a b/c\nd");
    let text = String::from_utf8(shell.ok(&["ls", "dfs://bucket/copy/"]).await).unwrap();
    assert!(text.lines().any(|line| line == "a b/") && text.lines().any(|line| line == "-rf"), "{text}");
    shell.ok(&["rm", "-r", "dfs://bucket/"]).await;
    assert!(shell.cluster.world.lock().metadata.files.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn files_streams_and_exit_codes() {
    let shell = Shell::new().await;
    shell.write("-odd", b"odd");
    shell.ok(&["put", "--", "-odd", "dfs://bucket/"]).await;
    assert_eq!(shell.ok(&["cat", "dfs://bucket/-odd"]).await, b"odd");
    assert_eq!(shell.ok(&["cat", "--offset", "1", "--length", "1", "dfs://bucket/-odd"]).await, b"d");
    shell.ok(&["get", "dfs://bucket/-odd", "."]).await;
    shell.ok(&["get", "dfs://bucket/-odd", "/dev/null"]).await;
    assert!(!Path::new("/dev/null").is_file());

    let big = content(5 * MIB);
    let mut pipe = shell.command(&["put", "-", "dfs://bucket/piped"]).stdin(Stdio::piped()).spawn().unwrap();
    let mut stdin = pipe.stdin.take().unwrap();
    stdin.write_all(&big).await.unwrap();
    drop(stdin);
    assert!(pipe.wait().await.unwrap().success());
    assert!(shell.ok(&["get", "dfs://bucket/piped", "-"]).await == big);

    let got = shell.json(&["get", "dfs://bucket/piped", "piped"]).await;
    assert!(got["longest_call_ms"].is_u64(), "{got}");
    let stat = shell.json(&["stat", "dfs://bucket/piped"]).await;
    assert_eq!(stat["size"], 5 * MIB);
    shell.fails(3, &["cat", "dfs://bucket/none"]).await;
    shell.fails(3, &["get", "-r", "dfs://bucket/none/", "out"]).await;
    shell.fails(3, &["put", "nowhere", "dfs://bucket/"]).await;
    shell.fails(2, &["put", "-odd"]).await;
    shell.fails(2, &["put", "dfs://bucket/"]).await;
    shell.fails(2, &["get", "dfs://bucket/piped"]).await;
    shell.fails(2, &["cat", "bucket/none"]).await;
    shell.fails(2, &["put", "-r", ".", "--config", "/nowhere", "dfs://bucket/"]).await;
    shell.write("big", &big);
    shell.fails(4, &["put", "--if-version", "7", "big", "dfs://bucket/piped"]).await;
    let said = shell.fails(3, &["put", "big", "dfs://missing/"]).await;
    assert!(said.contains("dfsctl bucket create missing"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_file_is_not_there_but_kept_until_purged() {
    let shell = Shell::new().await;
    let client = &shell.cluster.client;
    for number in 0..20 {
        client.put(&format!("/bucket/d/{number:02}"), "x", Default::default()).await.unwrap();
    }
    client.put("/bucket/d/0", "y", Default::default()).await.unwrap();
    shell.ok(&["rm", "dfs://bucket/d/0"]).await;
    for words in [&["stat"][..], &["cat"], &["rm"]] {
        let said = shell.fails(3, &[words, &["dfs://bucket/d/0"]].concat()).await;
        assert!(said.contains("--deleted"), "{words:?}: {said}");
    }
    let said = shell.fails(3, &["get", "dfs://bucket/d/0", "out"]).await;
    assert!(said.contains("--deleted") && !shell.path("out").exists(), "{said}");
    let said = shell.fails(3, &["stat", "dfs://bucket/d/0"]).await;
    let times = "at 2026-11-21T10:20:30Z; it is kept until about 2026-11-22T10:20:30Z";
    assert!(said.contains(times) && said.contains("ls --deleted dfs://bucket/d/0"), "{said}");
    let text = shell.ok(&["stat", "--deleted", "dfs://bucket/d/0"]).await;
    assert!(String::from_utf8(text).unwrap().contains(times));
    let stat = shell.json(&["stat", "--deleted", "dfs://bucket/d/0"]).await;
    assert_eq!((&stat["deleted"], &stat["kept_until"]), (&true.into(), &"2026-11-22T10:20:30Z".into()));
    assert_eq!(shell.json(&["stat", "--deleted", "dfs://bucket/d/00"]).await["size"], 1);

    // Deleted files are still in the bucket, so it cannot be removed. The hint names the command that empties
    // it.
    shell.ok(&["rm", "-r", "dfs://bucket/"]).await;
    let said = shell.fails(4, &["bucket", "rm", "bucket"]).await;
    assert!(said.contains("`dfsctl rm -r --purge dfs://bucket/`"), "{said}");
    shell.fails(3, &["rm", "dfs://bucket/d/00"]).await;
    shell.ok(&["rm", "--purge", "dfs://bucket/d/00"]).await;
    let report = shell.json(&["rm", "-r", "--purge", "dfs://bucket/"]).await;
    assert_eq!(report["files"].as_array().unwrap().len(), 20);
    shell.ok(&["bucket", "rm", "bucket"]).await;
}

/// `rm` took a refusal of `PurgeDeleted` for an older server, and purged without its check. The fake cluster refuses that call.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_purge_leaves_the_trash() {
    let shell = Shell::new().await;
    for path in ["/bucket/gone", "/bucket/live"] {
        shell.cluster.client.put(path, "x", Default::default()).await.unwrap();
    }
    shell.ok(&["rm", "dfs://bucket/gone"]).await;
    shell.fails(1, &["rm", "-r", "--purge", "--only-deleted", "dfs://bucket/"]).await;
    shell.ok(&["stat", "--deleted", "dfs://bucket/gone"]).await;
    shell.ok(&["stat", "dfs://bucket/live"]).await;
}

/// `bucket rm` spoke of deleted files that have to be purged, although most files were not deleted. So people purged all.
#[tokio::test(flavor = "multi_thread")]
async fn removing_a_bucket_says_how_many_files_are_not_deleted() {
    let shell = Shell::new().await;
    for name in ["a", "b", "c"] {
        shell.cluster.client.put(&format!("/bucket/{name}"), "x", Default::default()).await.unwrap();
    }
    for (name, says) in
        [("a", "markers in it: 2"), ("b", "markers in it: 1"), ("c", "all files in it are deleted")]
    {
        shell.ok(&["rm", &format!("dfs://bucket/{name}")]).await;
        let said = shell.fails(4, &["bucket", "rm", "bucket"]).await;
        assert!(said.contains(says), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_leads_outside() {
    let shell = Shell::new().await;
    let client = &shell.cluster.client;
    for key in ["d/../../escaped", "d//x", "d/../escaped", "d/good", "d/link/planted"] {
        client.put(&format!("/bucket/{key}"), "x", Default::default()).await.unwrap();
    }
    std::fs::create_dir_all(shell.path("out")).unwrap();
    std::fs::create_dir_all(shell.path("elsewhere")).unwrap();
    std::os::unix::fs::symlink(shell.path("elsewhere"), shell.path("out/link")).unwrap();
    let said = shell.fails(1, &["get", "-r", "-T", "dfs://bucket/d", "out"]).await;
    assert!(said.contains("3 of 5 files not fetched"), "{said}");
    assert_eq!(std::fs::read(shell.path("out/good")).unwrap(), b"x");
    assert_eq!(std::fs::read_dir(shell.path("elsewhere")).unwrap().count(), 0);
    assert!(!shell.path("escaped").exists() && !shell.dir.path().join("escaped").exists());
    assert_eq!(std::fs::read(shell.path("out/x")).unwrap(), b"x");
    assert_eq!(std::fs::read_dir(shell.path("out")).unwrap().count(), 3);
}

/// `get` and errors printed names as they are. With control codes in a name, other users could change the terminal of the
/// person who fetched the file.
#[tokio::test(flavor = "multi_thread")]
async fn a_name_cannot_change_the_terminal() {
    let shell = Shell::new().await;
    for key in ["a\u{1b}[2J", "d/\u{1b}[2J/b"] {
        shell.cluster.client.put(&format!("/bucket/{key}"), "x", Default::default()).await.unwrap();
    }
    let said = String::from_utf8(shell.ok(&["get", "dfs://bucket/a\u{1b}[2J", "."]).await).unwrap();
    assert!(said.contains("[2J") && !said.contains('\u{1b}'), "{said:?}");
    // A file is in the way of the folder, so the name is in the message too.
    shell.write("out/\u{1b}[2J", b"");
    let said = shell.fails(1, &["get", "-r", "-T", "dfs://bucket/d", "out"]).await;
    assert!(said.contains("[2J") && !said.contains('\u{1b}'), "{said:?}");
    let said = shell.fails(2, &["put", "one", "two", "dfs://bucket/\u{1b}[2J"]).await;
    assert!(said.contains("[2J") && !said.contains('\u{1b}'), "{said:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_leaves_a_put_that_goes_on() {
    let shell = Shell::new().await;
    let big = content(40 * MIB);
    shell.write("big", &big);
    // Two nodes do not answer, so the put sends its first bytes and then waits.
    for node in ["n2", "n3"] {
        shell.cluster.set_mode(node, fake::Mode::Hangs);
    }
    let child = shell.command(&["put", "big", "dfs://bucket/big"]).spawn().unwrap();
    shell.cluster.world.until(|world| world.received() >= 4 * MIB as u64).await;
    let output = signal(child, Signal::INT).await;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(130), "{said}");
    assert!(said.contains("run the same command again"), "{said}");
    assert!(
        output.stdout.is_empty() && !shell.cluster.world.lock().metadata.files.contains_key("/bucket/big")
    );
    let notes = shell.dir.path().join("state/distribute/puts");
    assert_eq!(std::fs::read_dir(&notes).unwrap().count(), 1);
    for node in ["n2", "n3"] {
        shell.cluster.set_mode(node, fake::Mode::Good);
    }
    shell.ok(&["put", "big", "dfs://bucket/big"]).await;
    assert_eq!(std::fs::read_dir(&notes).unwrap().count(), 0);
    assert!(shell.cluster.client.read("/bucket/big").await.unwrap() == big);
}

/// Without a state folder that can be written, no file of more than 16 KiB could be put.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_without_a_state_folder_says_that_it_cannot_go_on() {
    let shell = Shell::new().await;
    shell.write("tree/big", &content(9 * MIB));
    // A folder without rights would not stop root.
    std::fs::create_dir_all(shell.dir.path().join("state/distribute")).unwrap();
    std::fs::write(shell.dir.path().join("state/distribute/puts"), b"a file in place of the folder").unwrap();
    for words in [&["put", "tree/big", "dfs://bucket/"][..], &["put", "-r", "tree", "dfs://bucket/"]] {
        let output = shell.run(words).await;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{words:?}: {said}");
        assert!(said.contains("begins from the start"), "{words:?}: {said}");
    }
}

/// After Ctrl-C, `put -r` said only how to put everything again. It did not name the command that goes on.
/// The same command is wrong, because it would put the directory into the copy that was begun.
#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_of_many_says_how_far_it_came_and_what_to_type() {
    let shell = Shell::new().await;
    let big = content(20 * MIB);
    shell.write("my tree/big", &big);
    shell.write("my tree/small", b"small");
    for node in ["n2", "n3"] {
        shell.cluster.set_mode(node, fake::Mode::Hangs);
    }
    let child = shell.command(&["put", "-r", "my tree", "dfs://bucket/tree"]).spawn().unwrap();
    let small = |world: &fake::World| world.metadata.files.contains_key("/bucket/tree/small");
    shell.cluster.world.until(|world| world.received() >= 4 * MIB as u64 && small(world)).await;
    let said = interrupt(child).await;
    // The answer about the small file may still be on its way, so the number is not checked.
    assert!(said.contains(" of 2 files were put and stay"), "{said}");
    let again = "dfsctl put -T -r 'my tree' dfs://bucket/tree`";
    assert!(said.contains(again), "{said}");
    for node in ["n2", "n3"] {
        shell.cluster.set_mode(node, fake::Mode::Good);
    }
    let received = shell.cluster.received();
    shell.ok(&["put", "-T", "-r", "my tree", "dfs://bucket/tree"]).await;
    assert!(shell.cluster.client.read("/bucket/tree/big").await.unwrap() == big);
    assert!(shell.cluster.received() > received);
    let keys: Vec<String> = shell.cluster.world.lock().metadata.files.keys().cloned().collect();
    assert_eq!(keys, ["/bucket/tree/big", "/bucket/tree/small"]);

    for node in ["n1", "n2", "n3"] {
        shell.cluster.set_mode(node, fake::Mode::Hangs);
    }
    let child = shell.command(&["get", "-r", "dfs://bucket/tree", "out"]).spawn().unwrap();
    while !shell.path("out/small").exists() {
        tokio::task::yield_now().await;
    }
    let said = interrupt(child).await;
    assert!(said.contains("dfsctl get -T -r dfs://bucket/tree out`"), "{said}");
    assert_eq!(tree(&shell.path("out")).into_keys().collect::<Vec<_>>(), [PathBuf::from("small")]);
}

/// After Ctrl-C, `cp -r` said nothing, and the same command copied the directory into the copy that was begun.
#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_of_a_copy_says_what_to_type() {
    let shell = Shell::new().await;
    shell.write("tree/1", b"1");
    shell.write("tree/2", b"2");
    shell.ok(&["put", "-r", "tree", "dfs://bucket/"]).await;
    shell.cluster.world.lock().metadata.copy_hangs_at = "/bucket/copy/2".into();
    let child = shell.command(&["cp", "-r", "dfs://bucket/tree", "dfs://bucket/copy"]).spawn().unwrap();
    shell.cluster.world.until(|world| world.metadata.files.contains_key("/bucket/copy/1")).await;
    let said = interrupt(child).await;
    assert!(said.contains(" of 2 files were copied and stay"), "{said}");
    assert!(said.contains("dfsctl cp -T -r dfs://bucket/tree dfs://bucket/copy`"), "{said}");
    shell.cluster.world.lock().metadata.copy_hangs_at.clear();
    shell.ok(&["cp", "-T", "-r", "dfs://bucket/tree", "dfs://bucket/copy"]).await;
    let keys: Vec<String> = shell.cluster.world.lock().metadata.files.keys().cloned().collect();
    assert_eq!(keys, ["/bucket/copy/1", "/bucket/copy/2", "/bucket/tree/1", "/bucket/tree/2"]);
}

async fn interrupt(child: Child) -> String {
    let output = signal(child, Signal::INT).await;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(130), "{said}");
    said
}

/// Sends the signal and waits for the end.
async fn signal(child: Child, signal: Signal) -> Output {
    let pid = rustix::process::Pid::from_raw(child.id().unwrap() as i32).unwrap();
    rustix::process::kill_process(pid, signal).unwrap();
    child.wait_with_output().await.unwrap()
}

/// When a terminal was closed, `get` left a hidden part of the file behind. With `nohup`, it goes on.
#[tokio::test(flavor = "multi_thread")]
async fn a_closed_terminal_leaves_no_part_of_a_file() {
    let shell = Shell::new().await;
    shell.cluster.client.put("/bucket/big", content(5 * MIB), Default::default()).await.unwrap();
    let files = || std::fs::read_dir(shell.path("")).unwrap().count();
    let nohup = "trap '' HUP";
    for (first, mode, code, left) in [(":", fake::Mode::Hangs, 130, 0), (nohup, fake::Mode::Busy, 0, 1)] {
        for node in ["n1", "n2", "n3"] {
            shell.cluster.set_mode(node, mode);
        }
        let child = shell.command_after(first, &["get", "dfs://bucket/big", "out"]).spawn().unwrap();
        while files() == 0 {
            tokio::task::yield_now().await;
        }
        let output = signal(child, Signal::HUP).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), files()), (Some(code), left), "{first}: {said}");
    }
}

/// Messages that surprised users. If a bucket was missing, dfsctl said so for each file, and ended with 1. If
/// the target was a file, it said "opening a: File exists". If the source was a directory, it said "no such
/// file". If there was nothing to copy or delete, it ended with 0.
#[tokio::test(flavor = "multi_thread")]
async fn mistakes_are_reported_once_and_in_words() {
    let shell = Shell::new().await;
    shell.write("tree/a", b"a");
    shell.write("tree/bad name\n", b"b");
    std::os::unix::fs::symlink("a", shell.path("tree/link")).unwrap();
    std::fs::create_dir(shell.path("tree/empty")).unwrap();
    let socket = std::os::unix::net::UnixListener::bind(shell.path("tree/socket")).unwrap();
    let fifo = shell.path("tree/pipe");
    rustix::fs::mknodat(rustix::fs::CWD, &fifo, rustix::fs::FileType::Fifo, 0o600.into(), 0).unwrap();
    use std::os::unix::ffi::OsStrExt;
    std::fs::write(shell.path("tree").join(std::ffi::OsStr::from_bytes(b"\xff")), b"c").unwrap();

    let said = shell.fails(3, &["put", "-r", "tree", "dfs://missing/"]).await;
    assert!(said.contains("dfsctl bucket create missing") && !said.contains("tree/a"), "{said}");
    let said = shell.fails(1, &["put", "-r", "tree", "dfs://bucket/t"]).await;
    for why in
        ["it is a link", "it is a socket", "it is a named pipe", "not valid UTF-8", "4 of 6 files not put"]
    {
        assert!(said.contains(why), "{why}: {said}");
    }
    assert!(said.contains("only files are stored: tree/empty"), "{said}");
    let said = shell.fails(2, &["put", "tree/socket", "dfs://bucket/"]).await;
    assert!(said.contains("is a socket"), "{said}");
    drop(socket);
    shell.fails(2, &["put", "tree", "dfs://bucket/"]).await;

    let said = shell.fails(2, &["get", "-r", "dfs://bucket/t", "tree/a"]).await;
    assert!(said.contains("is a file"), "{said}");
    assert_eq!(std::fs::read(shell.path("tree/a")).unwrap(), b"a");
    for words in
        [&["get", "dfs://bucket/t", "out"][..], &["cat", "dfs://bucket/t"], &["stat", "dfs://bucket/t"]]
    {
        let said = shell.fails(3, words).await;
        assert!(said.contains("dfs://bucket/t is a directory"), "{words:?}: {said}");
    }
    let said = shell.fails(3, &["rm", "dfs://bucket/t"]).await;
    assert!(said.contains("is a directory") && said.contains("use -r"), "{said}");
    let said = shell.fails(3, &["rm", "dfs://bucket/t/none"]).await;
    assert!(said.contains("t/none") && said.contains("dfsctl ls dfs://bucket/t/"), "{said}");
    shell.fails(3, &["rm", "-r", "dfs://bucket/none/"]).await;
    shell.ok(&["rm", "-r", "--force", "dfs://bucket/none/"]).await;
    let said = String::from_utf8(shell.ok(&["rm", "-r", "dfs://bucket/t"]).await).unwrap();
    assert_eq!(said, "2 files deleted\n");
}

/// Two sources with one name were written over each other, and both counted as done.
#[tokio::test(flavor = "multi_thread")]
async fn two_sources_with_one_name_are_refused_before_anything_is_copied() {
    let shell = Shell::new().await;
    shell.write("1/d/report", b"1");
    shell.write("2/d/report", b"2");
    for words in [
        &["put", "1/d/report", "2/d/report", "dfs://bucket/all/"][..],
        &["put", "-r", "1/d", "2/d", "dfs://bucket/all/"],
    ] {
        let said = shell.fails(2, words).await;
        assert!(said.contains("1/d/report and 2/d/report would both become all/"), "{words:?}: {said}");
    }
    assert!(shell.cluster.world.lock().metadata.files.is_empty());

    shell.ok(&["put", "-r", "1", "2", "dfs://bucket/"]).await;
    std::fs::create_dir(shell.path("out")).unwrap();
    let (first, second) = ("dfs://bucket/1/d/report", "dfs://bucket/2/d/report");
    for words in [
        &["get", first, second, "out"][..],
        &["get", "-r", first, second, "out"],
        &["get", "-r", "dfs://bucket/1/d", "dfs://bucket/2/d", "out"],
    ] {
        let said = shell.fails(2, words).await;
        assert!(said.contains(&format!("{first} and {second} would both become")), "{words:?}: {said}");
    }
    assert_eq!(std::fs::read_dir(shell.path("out")).unwrap().count(), 0);
}

/// `rm A MISSING` deleted A, said "1 file deleted" and ended with 0. It did not say that MISSING does not
/// exist. `get -r` of two directories did not say either that one of them does not exist.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_name_among_others_is_an_error() {
    let shell = Shell::new().await;
    shell.write("tree/1", b"1");
    shell.write("tree/2", b"2");
    shell.ok(&["put", "-r", "tree", "dfs://bucket/"]).await;

    let said = shell.fails(1, &["rm", "dfs://bucket/tree/1", "dfs://bucket/none"]).await;
    assert!(said.contains("bucket/none") && said.contains("1 of 2 files not deleted"), "{said}");
    let left = shell.json(&["ls", "-r", "dfs://bucket/"]).await;
    assert_eq!(left["entries"].as_array().unwrap().len(), 1, "the other one is deleted: {left}");

    let said = shell.fails(1, &["get", "-r", "dfs://bucket/tree/", "dfs://bucket/none/", "out/"]).await;
    assert!(said.contains("nothing is under dfs://bucket/none/"), "{said}");
    assert_eq!(std::fs::read(shell.path("out/tree/2")).unwrap(), b"2");

    let output = shell.run(&["ls", "--output", "json", "dfs://bucket/none", "dfs://bucket/tree/2"]).await;
    assert_eq!(output.status.code(), Some(3));
    let listed: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(listed["entries"][0]["path"], "dfs://bucket/tree/2");

    let deleted = shell.ok(&["rm", "--force", "dfs://bucket/tree/2", "dfs://bucket/none"]).await;
    assert_eq!(String::from_utf8(deleted).unwrap(), "1 file deleted\n");
    let said = shell.fails(3, &["rm", "-r", "dfs://bucket/none/", "dfs://bucket/other/"]).await;
    assert!(said.contains("bucket/none/") && said.contains("bucket/other/"), "{said}");
}

/// `dfsctl explain` did not know the codes that only dfsctl has. A file that did not exist was a disk that failed.
#[tokio::test(flavor = "multi_thread")]
async fn the_code_of_every_error_can_be_explained() {
    let shell = Shell::new().await;
    shell.write("tree/a", b"a");
    std::os::unix::fs::symlink("a", shell.path("tree/link")).unwrap();
    for (words, code, meaning) in [
        (&["put", "tree"][..], "usage", "command line"),
        (&["put", "-r", "tree", "dfs://bucket/"], "partial", "Some files"),
        (&["put", "nowhere", "dfs://bucket/"], "io", "your own machine"),
    ] {
        let output = shell.run(&[words, &["--output", "json"]].concat()).await;
        let said: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!(said["error"]["code"], code, "{said}");
        let explained = shell.json(&["explain", code]).await;
        assert!(explained["entry"].as_str().unwrap().contains(meaning), "{explained}");
    }
}

/// A repository check holds the page against the codes in the source.
#[tokio::test(flavor = "multi_thread")]
async fn the_code_of_every_finding_can_be_explained() {
    let shell = Shell::new().await;
    let listed = shell.json(&["explain"]).await;
    let rows = include_str!("../../../docs/reference/findings.md").lines();
    for (code, _) in rows.filter_map(|row| row.strip_prefix("| `")?.split_once('`')) {
        assert!(listed["codes"].as_array().unwrap().iter().any(|one| one["code"] == code), "{code}");
    }
    for typed in ["node_down", "Node-Down", "\"node_down\","] {
        let explained = shell.json(&["explain", typed]).await;
        assert!(explained["entry"].as_str().unwrap().contains("Start it"), "{explained}");
    }
}

/// Without a terminal, dfsctl asked for `--password-file` although that was given. The name was missing, or the file with
/// the present password.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_terminal_the_message_names_what_is_missing() {
    let shell = Shell::new().await;
    shell.write("new", b"secret");
    for (words, missing) in
        [(&["login"][..], "dfsctl login NAME"), (&["user", "password"], "--current-password-file FILE")]
    {
        // `setsid` takes away the terminal in which the tests may run.
        let words = [&[env!("CARGO_BIN_EXE_dfsctl")][..], words, &["--password-file", "new"]].concat();
        let output = shell.program("/usr/bin/setsid", &words).output().await.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(missing), "{said}");
    }
}

/// The key was added, and then the command failed. Who repeated it got one more key each time.
#[tokio::test(flavor = "multi_thread")]
async fn a_master_key_file_may_be_named_without_its_folder() {
    let shell = Shell::new().await;
    shell.write("master.key", format!("1:{}\n", "11".repeat(32)).as_bytes());
    assert_eq!(shell.json(&["key", "add", "master.key"]).await["generation"], 2);
}

/// On a full disk, `user add` made the user and an empty key file. Nobody had the key then.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_which_there_is_no_room_is_not_made() {
    let shell = Shell::new().await;
    // With this limit no file can have content. The cluster would answer that it does not know the call.
    let full = "trap '' XFSZ; ulimit -f 0";
    let output = shell.command_after(full, &["user", "add", "dan"]).output().await.unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("writing dan.key"), "{said}");
    assert!(!shell.path("dan.key").exists(), "an empty file stays");
}

/// When the first metadata server hung, every command waited 3 s for it, and a change 7 s. Each dfsctl is a
/// new process, and did not know which server had answered the last one.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_hangs_is_waited_for_once() {
    let shell = Shell::new().await;
    // It takes connections, and never says anything on them.
    let hangs = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    hangs.set_nonblocking(true).unwrap();
    let asked = || std::iter::from_fn(|| hangs.accept().ok()).count();
    let file = shell.dir.path().join("dfsctl.toml");
    let good = std::fs::read_to_string(&file).unwrap();
    let hung = good.replace("127.0.0.1:1\"", &format!("{}\"", hangs.local_addr().unwrap()));
    std::fs::write(&file, hung).unwrap();

    shell.ok(&["ls"]).await;
    assert!(asked() > 0, "the first command cannot know");
    shell.ok(&["ls"]).await;
    assert_eq!(asked(), 0, "the second one asks the server that answered the first");

    // dfsctl also works if the note is damaged, or if it cannot be written.
    std::fs::write(&file, good).unwrap();
    let notes = shell.dir.path().join("state/distribute/last-server");
    let note = std::fs::read_dir(&notes).unwrap().next().unwrap().unwrap().path();
    std::fs::write(&note, b"\xff").unwrap();
    shell.ok(&["ls"]).await;
    std::fs::remove_dir_all(&notes).unwrap();
    std::fs::write(&notes, b"a file in place of the folder").unwrap();
    shell.ok(&["ls"]).await;
}

/// Runs a command, and returns how many seconds it gave the server for its last call. That is half of what the call may take.
async fn seconds_for_a_server(shell: &Shell, mut command: Command) -> u64 {
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let timeout = shell.cluster.world.lock().metadata.last_timeout.clone();
    let milliseconds = timeout.strip_suffix('m').unwrap_or_else(|| panic!("less than 100 s: {timeout}"));
    milliseconds.parse::<u64>().unwrap() / 1000
}

/// Calls to a slow cluster failed after ten seconds, and no setting could change that.
#[tokio::test(flavor = "multi_thread")]
async fn the_user_says_how_long_a_call_may_take() {
    let shell = Shell::new().await;
    let file = shell.dir.path().join("dfsctl.toml");
    let config = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{config}timeout_seconds = 600\n")).unwrap();
    let by_file = seconds_for_a_server(&shell, shell.command(&["ls"])).await;
    assert!((200..=300).contains(&by_file), "{by_file}");
    let with_variable = |args: &[&str]| {
        let mut command = shell.command(args);
        command.env("DFSCTL_TIMEOUT", "1200");
        command
    };
    let by_variable = seconds_for_a_server(&shell, with_variable(&["ls"])).await;
    assert!((400..=600).contains(&by_variable), "{by_variable}");
    let by_option = seconds_for_a_server(&shell, with_variable(&["ls", "--timeout", "2400"])).await;
    assert!((800..=1200).contains(&by_option), "{by_option}");
    let said = shell.fails(2, &["--timeout", "0", "ls"]).await;
    assert!(said.contains("--timeout"), "{said}");
}

/// All metadata servers of a dfsctl.toml were replaced, one by one. Commands asked only those, and each one failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_found_after_its_metadata_servers_were_replaced() {
    let mut shell = Shell::new().await;
    let file = shell.dir.path().join("dfsctl.toml");
    let before = std::fs::read(&file).unwrap();
    shell.cluster.add_metadata_server().await;
    shell.ok(&["ls"]).await;
    shell.cluster.end_first();
    shell.ok(&["ls"]).await;
    shell.ok(&["ls"]).await;
    assert_eq!(std::fs::read(&file).unwrap(), before, "the file belongs to the user");
}
