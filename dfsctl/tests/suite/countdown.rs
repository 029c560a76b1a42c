//! What cannot be undone waits for Ctrl-C, on a terminal and nowhere else.

use std::fs::File;

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::{Shell, Signal};

const PRUNE: [&str; 5] = ["key", "prune", "master.key", "--status", "status.json"];

/// The exit code and the screen. A countdown is interrupted.
async fn on_terminal(shell: &Shell, args: &[&str]) -> (Option<i32>, String) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let screen = openpt(flags).unwrap();
    unlockpt(&screen).unwrap();
    let terminal = ioctl_tiocgptpeer(&screen, flags).unwrap();
    let mut child = shell.command(args).stderr(terminal).spawn().unwrap();
    let pid = rustix::process::Pid::from_raw(child.id().unwrap().cast_signed()).unwrap();
    let (mut lines, mut shown) =
        (BufReader::new(tokio::fs::File::from(File::from(screen))).lines(), String::new());
    // The end of a terminal is an error.
    while let Ok(Some(line)) = lines.next_line().await {
        if line.contains("Ctrl-C cancels") {
            rustix::process::kill_process(pid, Signal::INT).unwrap();
        }
        shown += &line;
    }
    (child.wait().await.unwrap().code(), shown)
}

/// Also whether the old key is still there.
async fn prune_on_terminal(shell: &Shell, option: &str) -> (bool, Option<i32>, String) {
    let (code, shown) = on_terminal(shell, &[&PRUNE[..], &[option]].concat()).await;
    (std::fs::read_to_string(shell.path("master.key")).unwrap().starts_with("1:"), code, shown)
}

#[tokio::test]
async fn a_terminal_gets_the_plan_and_time_to_cancel() {
    let shell = Shell::new().await;
    shell.write("master.key", format!("1:{}", "11".repeat(32)).as_bytes());
    let mut status = shell.json(&["key", "add", "master.key"]).await;
    status["old_keys_needed"] = false.into();
    shell.write("status.json", status.to_string().as_bytes());
    let keys = std::fs::read(shell.path("master.key")).unwrap();

    for option in ["--output=text", "--output=json", "--quiet"] {
        let (is_kept, code, shown) = prune_on_terminal(&shell, option).await;
        assert_eq!((is_kept, code), (true, Some(130)), "{option}: {shown}");
        assert!(shown.contains("delete generation 1") && shown.contains("nothing was changed"), "{shown}");
    }
    let (is_kept, code, shown) = prune_on_terminal(&shell, "--yes").await;
    assert_eq!((is_kept, code), (false, Some(0)), "{shown}");

    shell.write("master.key", &keys);
    let said = shell.fails(0, &PRUNE).await;
    assert!(said.contains("delete generation 1") && !said.contains("Ctrl-C"), "{said}");
}

/// `bucket set --keep 3`, meant as three versions or days, at once emptied the trash after three seconds.
#[tokio::test]
async fn an_ambiguous_trash_retention_is_refused() {
    let shell = Shell::new().await;
    for (verb, flag) in [("set", "--keep"), ("set", "--trash-retention"), ("create", "--trash-retention")] {
        for (value, advice) in [("3", "3d"), ("6m", "6months")] {
            let said = shell.fails(2, &["bucket", verb, "photos", flag, value, "--yes", "--quiet"]).await;
            assert!(said.contains(advice), "{said}");
        }
    }
    shell.fails(3, &["bucket", "show", "photos"]).await;

    for options in ["create photos --keep 3s --yes", "set photos --keep 6min", "set photos --keep 0"] {
        let args: Vec<&str> = ["bucket"].into_iter().chain(options.split(' ')).collect();
        let (code, shown) = on_terminal(&shell, &args).await;
        assert_eq!(code, Some(0), "{options}: {shown}");
    }
}
