//! What cannot be undone waits for Ctrl-C, on a terminal and nowhere else.

use std::fs::File;

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::{Shell, Signal};

const PRUNE: [&str; 5] = ["key", "prune", "master.key", "--status", "status.json"];

/// Whether the old key is still there, the exit code, and the screen. A countdown is interrupted.
async fn prune_on_terminal(shell: &Shell, option: &str) -> (bool, Option<i32>, String) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let screen = openpt(flags).unwrap();
    unlockpt(&screen).unwrap();
    let terminal = ioctl_tiocgptpeer(&screen, flags).unwrap();
    let mut child = shell.command(&PRUNE).arg(option).stderr(terminal).spawn().unwrap();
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
    let code = child.wait().await.unwrap().code();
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
