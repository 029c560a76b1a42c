//! The options of `cluster balance`. The scenario `rebalance` runs the command on a real cluster.

use super::Shell;

#[tokio::test(flavor = "multi_thread")]
async fn wrong_options_of_balance_are_refused_with_the_reason() {
    let shell = Shell::new().await;
    for (options, reason) in [
        ("--dry-run --add 16T", "such as 16T,rack-4"),
        ("--dry-run --add 16T,", "such as 16T,rack-4"),
        ("--dry-run --add a,16T", "write a size"),
        ("--dry-run --add 0,a", "above 0"),
        ("--dry-run --add 99999999999T,a", "too large"),
        ("--add 1T,a", "--dry-run"),
        ("--drain n1 --now", "--dry-run"),
        ("--dry-run --now", "cannot be used with"),
        ("--pause --resume", "cannot be used with"),
        ("--pause --wait", "cannot be used with"),
    ] {
        let args: Vec<&str> = ["cluster", "balance"].into_iter().chain(options.split(' ')).collect();
        let said = shell.fails(2, &args).await;
        assert!(said.contains(reason), "{options}: {said}");
    }
}
