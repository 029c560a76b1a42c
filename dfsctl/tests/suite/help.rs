//! What dfsctl says about itself: help, manual pages, completions and `explain`.

use super::Shell;

/// They were released without the word `ipfs`.
const IPFS: [&str; 10] =
    ["add", "publish", "unpublish", "publications", "pin", "status", "peers", "findprovs", "dht", "pubsub"];

async fn text(shell: &Shell, args: &[&str]) -> String {
    String::from_utf8(shell.ok(args).await).unwrap()
}

fn lists(help: &str, command: &str) -> bool {
    help.contains(&format!("\n  {command} "))
}

/// It had sixty commands on more than a hundred lines.
#[tokio::test]
async fn help_fits_one_screen_and_leads_to_the_rest() {
    let shell = Shell::new().await;
    for help in [text(&shell, &["--help"]).await, text(&shell, &["-h"]).await, shell.fails(2, &[]).await] {
        assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
        assert!(lists(&help, "put") && help.contains("`dfsctl help` lists all commands"), "{help}");
    }
    let all = text(&shell, &["help"]).await;
    assert!(["put", "pki", "ipfs"].iter().all(|command| lists(&all, command)), "{all}");
    assert!(all.contains("--output") && all.contains("Exit codes"), "{all}");
    assert_eq!(text(&shell, &["help", "put"]).await, text(&shell, &["put", "--help"]).await);
}

#[tokio::test]
async fn ipfs_commands_are_grouped_and_keep_their_released_names() {
    let shell = Shell::new().await;
    let (group, all) = (text(&shell, &["ipfs", "--help"]).await, text(&shell, &["help"]).await);
    let completions = text(&shell, &["completions", "fish"]).await;
    shell.ok(&["man", "man"]).await;
    for name in IPFS {
        assert!(lists(&group, name) && lists(&all, name) == (name == "status"), "{name}: {group}{all}");
        assert!(text(&shell, &[name, "--help"]).await.contains(&format!("dfsctl ipfs {name}")), "{name}");
        assert!(completions.contains(&format!("needs_command\" -f -a \"{name}\"")), "{name}");
        for page in [format!("man/dfsctl-{name}.1"), format!("man/dfsctl-ipfs-{name}.1")] {
            assert!(shell.path(&page).exists(), "{page}");
        }
    }
    assert!(shell.path("man/dfsctl-pin-add.1").exists());
}

/// `--keep 3` was three versions in one command, and three seconds in the others.
#[tokio::test]
async fn help_has_one_flag_for_the_trash_and_another_for_versions() {
    let shell = Shell::new().await;
    for (verb, flag) in [
        ("create", "--trash-retention <DURATION>"),
        ("set", "--trash-retention <DURATION>"),
        ("lifecycle", "--keep-versions <N>"),
    ] {
        let help = text(&shell, &["bucket", verb, "--help"]).await;
        assert!(help.contains(flag) && !help.contains("--keep "), "{help}");
    }
}

/// It printed the manual's Markdown, with links that were relative to a page which it did not name.
#[tokio::test]
async fn explain_prints_text_and_names_pages_that_exist() {
    let shell = Shell::new().await;
    let root = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut texts = Vec::new();
    for row in shell.json(&["explain"]).await["codes"].as_array().unwrap() {
        texts.push(text(&shell, &["explain", row["code"].as_str().unwrap()]).await);
    }
    texts.push(text(&shell, &["explain"]).await);
    for text in &texts {
        assert!(!["](", "`", "**", "## ", "\\|"].iter().any(|markup| text.contains(markup)), "{text}");
    }
    let words = texts.iter().flat_map(|text| text.split(['(', ')', '#']));
    let pages: Vec<&str> = words.filter(|word| word.ends_with(".md") && !word.contains(' ')).collect();
    assert!(pages.len() > 20, "{pages:?}");
    for page in pages {
        assert!(root.join(page).exists(), "{page}");
    }
}
