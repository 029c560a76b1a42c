//! Examples for small commands, which have none in their own file. A test below checks that every command has one.

use clap::Command;

const EXAMPLES: &[(&[&str], &str)] = &[
    (
        &["bucket", "create"],
        "dfsctl bucket create photos\n  dfsctl bucket create scratch --copies 1 --trash-retention 0\n  dfsctl bucket create books --lock governance=30d",
    ),
    (
        &["bucket", "ls"],
        "dfsctl bucket ls\n  dfsctl bucket ls -l\n  dfsctl bucket ls --output json | jq -r '.buckets[].name'",
    ),
    (&["bucket", "show"], "dfsctl bucket show photos"),
    (
        &["bucket", "set"],
        "dfsctl bucket set photos --trash-retention 7d\n  dfsctl bucket set photos --copies 2\n  dfsctl bucket set photos --versioning on\n  dfsctl bucket set site --publish unixfs-v1-2025\n  dfsctl bucket set photos --owner ann",
    ),
    (
        &["bucket", "share"],
        "dfsctl bucket share photos ann --read\n  dfsctl bucket share photos editors --write\n  \
         dfsctl bucket share photos authenticated --read    all users of the cluster\n  \
         dfsctl bucket share site everyone --read           everybody, also without a credential",
    ),
    (
        &["bucket", "policy"],
        "dfsctl bucket policy photos\n  dfsctl bucket policy photos --set policy.json\n  \
         dfsctl bucket policy photos --clear",
    ),
    (&["bucket", "unshare"], "dfsctl bucket unshare photos ann"),
    (&["bucket", "rm"], "dfsctl bucket rm photos\n  dfsctl bucket rm --purge-trash photos"),
    (&["share", "ls"], "dfsctl share ls\n  dfsctl share ls dfs://photos/\n  dfsctl share ls --user ann"),
    (&["share", "rm"], "dfsctl share rm dfs://photos/a.jpg"),
    (&["upload", "ls"], "dfsctl upload ls dfs://photos/\n  dfsctl upload ls --long dfs://photos/2026/"),
    (&["upload", "rm"], "dfsctl upload rm dfs://photos/film.mkv\n  dfsctl upload rm -r dfs://photos/2026/"),
    (&["node", "ls"], "dfsctl node ls"),
    (&["node", "show"], "dfsctl node show n1"),
    (&["node", "drain"], "dfsctl node drain n1"),
    (&["node", "resume"], "dfsctl node resume n1"),
    (&["node", "remove"], "dfsctl node remove n1"),
    (&["node", "allow"], "dfsctl node allow n1"),
    (&["node", "confirm-loss"], "dfsctl node confirm-loss n1"),
    (&["node", "trust"], "dfsctl node trust n1"),
    (&["cluster", "status"], "dfsctl cluster status\n  dfsctl cluster status --output json | jq .deficits"),
    (&["cluster", "members", "ls"], "dfsctl cluster members ls"),
    (&["cluster", "members", "remove"], "dfsctl cluster members remove m4"),
    (&["cluster", "certificates", "ls"], "dfsctl cluster certificates ls"),
    (&["cluster", "certificates", "accept"], "dfsctl cluster certificates accept secrets/n2/cert.pem"),
    (&["chunk", "locations"], "dfsctl chunk locations 5f7a...e1 --file dfs://photos/film.mkv"),
    (
        &["user", "add"],
        "dfsctl user add ann\n  dfsctl user add backup --role readonly --key-file backup.key\n  dfsctl user add app --managed",
    ),
    (
        &["user", "invite"],
        "dfsctl user invite ann --new --home-bucket --console https://console.example.com\n  dfsctl user invite ann --reset --expires 1d --console https://console.example.com",
    ),
    (&["user", "uninvite"], "dfsctl user uninvite ann"),
    (&["user", "ls"], "dfsctl user ls"),
    (&["user", "show"], "dfsctl user show ann"),
    (&["user", "set"], "dfsctl user set ann --role readonly\n  dfsctl user set app --managed on"),
    (&["user", "disable"], "dfsctl user disable ann"),
    (&["user", "enable"], "dfsctl user enable ann"),
    (&["user", "link"], "dfsctl user link ann --subject 248289761001"),
    (&["user", "unlink"], "dfsctl user unlink ann"),
    (&["user", "rm"], "dfsctl user rm ann"),
    (&["user", "password"], "dfsctl user password         yours\n  dfsctl user password ann"),
    (&["user", "whoami"], "dfsctl user whoami"),
    (&["group", "add"], "dfsctl group add editors"),
    (&["group", "ls"], "dfsctl group ls"),
    (&["group", "join"], "dfsctl group join editors ann bob"),
    (&["group", "leave"], "dfsctl group leave editors bob"),
    (&["group", "rm"], "dfsctl group rm editors"),
    (
        &["apikey", "create"],
        "dfsctl apikey create backup --bucket photos --read --expires 90d\n  dfsctl apikey create laptop",
    ),
    (
        &["quota", "show"],
        "dfsctl quota show\n  dfsctl quota show --bucket photos\n  \
         dfsctl quota show --output json | jq '.quotas[] | select(.max_bytes and .bytes > 0.9 * .max_bytes)'",
    ),
    (
        &["quota", "set"],
        "dfsctl quota set --user ann --bytes 100G\n  dfsctl quota set --bucket photos --files 50000",
    ),
    (&["quota", "clear"], "dfsctl quota clear --user ann"),
    (&["apikey", "ls"], "dfsctl apikey ls\n  dfsctl apikey ls --user ann"),
    (&["apikey", "revoke"], "dfsctl apikey revoke backup"),
    (
        &["s3key", "create"],
        "dfsctl s3key create restic --bucket backups --write\n  dfsctl s3key create app --user ann --from-file old.env --bucket photos --prefix app/\n  dfsctl s3key create thumbnails --policy read-only.json\n  eval \"$(dfsctl s3key create laptop --env)\"",
    ),
    (&["s3key", "ls"], "dfsctl s3key ls\n  dfsctl s3key ls --user ann"),
    (&["s3key", "revoke"], "dfsctl s3key revoke restic"),
    (&["key", "status"], "dfsctl key status"),
    (&["key", "add"], "dfsctl key add secrets/authority/master.key"),
    (&["key", "prune"], "dfsctl key prune secrets/authority/master.key"),
    (&["key", "ls"], "dfsctl key ls secrets/authority/master.key"),
    (
        &["bench", "cluster"],
        "dfsctl bench cluster                                      the cluster of this dfsctl\n  \
         dfsctl bench cluster --endpoint http://minio.example:9000  any S3 server, with AWS_ variables\n  \
         dfsctl bench cluster --env s3.env --seconds 20 --space 40G\n  \
         dfsctl bench cluster --row put-8m-64,get-8m-4-slow16 --output json",
    ),
    (&["bench", "write"], "dfsctl bench write --size 1G --files 2"),
    (&["bench", "read"], "dfsctl bench read --size 1G --files 2"),
    (&["bench", "small-write"], "dfsctl bench small-write --count 20000 --parallel 16"),
    (&["bench", "small-read"], "dfsctl bench small-read --count 20000 --parallel 16"),
    (&["bench", "rest-list"], "dfsctl bench rest-list --count 10000"),
    (&["bench", "growth"], "dfsctl bench growth --count 100000"),
    (
        &["bench", "s3"],
        "dfsctl bench s3 --count 20000 --parallel 32\n  \
         dfsctl bench s3 --env other.env --pids 4711,4712     another S3 server on this machine\n  \
         dfsctl bench s3 --row all --floor .                  17 rows, and the floor of the large ones\n  \
         dfsctl bench s3 --row put-64k-16,head-16 --env old.env --env new.env",
    ),
    (&["bench", "cid"], "dfsctl bench cid --size 1G"),
    (&["bench", "bare"], "dfsctl bench bare"),
    (
        &["dev", "up"],
        "dfsctl dev up --detach\n  dfsctl dev up --data-dir ./c --metadata 3 --chunk-servers 5 --gateways 2",
    ),
    (&["dev", "down"], "dfsctl dev down"),
    (&["dev", "status"], "dfsctl dev status"),
    (&["dev", "console"], "dfsctl dev console"),
    (&["dev", "add"], "dfsctl dev add"),
    (&["dev", "stop"], "dfsctl dev stop n1"),
    (&["dev", "start"], "dfsctl dev start n1"),
    (&["dev", "kill"], "dfsctl dev kill n1 m2"),
    (&["context", "ls"], "dfsctl context ls"),
    (&["context", "use"], "dfsctl context use prod"),
    (&["context", "add"], "dfsctl context add prod ~/prod/dfsctl.toml"),
    (&["context", "show"], "dfsctl context show          the cluster that commands use now"),
    (&["context", "rm"], "dfsctl context rm prod"),
];

/// Adds the examples to all commands that have none yet.
pub(crate) fn with_examples(command: Command) -> Command {
    EXAMPLES.iter().fold(command, |command, (path, text)| give(command, path, text))
}

fn give(command: Command, path: &[&str], text: &str) -> Command {
    let Some((first, rest)) = path.split_first() else {
        let own = command.get_after_help().is_some();
        return if own { command } else { command.after_help(format!("Examples:\n  {text}")) };
    };
    match command.find_subcommand(first).is_some() {
        true => command.mut_subcommand(*first, |inner| give(inner, rest, text)),
        false => command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves(command: &Command, path: &str, without: &mut Vec<String>, seen: &mut usize) {
        let path = format!("{path} {}", command.get_name());
        let mut inner = command.get_subcommands().filter(|inner| inner.get_name() != "help").peekable();
        if inner.peek().is_none() {
            *seen += 1;
            let help = command.get_after_help().or(command.get_after_long_help());
            let shown = help.map(ToString::to_string).unwrap_or_default();
            if !(shown.contains("Example") && shown.contains("dfsctl ")) {
                without.push(path.clone());
            }
        }
        inner.for_each(|inner| leaves(inner, &path, without, seen));
    }

    fn names(command: &Command, path: &[&str], all: &mut Vec<String>) {
        let mut inner = command.get_subcommands().filter(|inner| inner.get_name() != "help").peekable();
        if inner.peek().is_none() || (!path.is_empty() && !command.is_subcommand_required_set()) {
            all.push(path.join(" "));
        }
        inner.for_each(|inner| names(inner, &[path, &[inner.get_name()]].concat(), all));
    }

    /// Command lines in a document: in backticks and in blocks, each up to a pipe or another operator of the shell.
    fn command_lines(document: &str) -> Vec<String> {
        let document = document.replace("\\\n", " ");
        let in_blocks = document.lines().map(|line| line.trim_start_matches("$ "));
        let in_backticks = document.split('`').skip(1).step_by(2);
        let lines = in_blocks.chain(in_backticks).filter(|line| line.starts_with("dfsctl "));
        let first = |line: &str| {
            let words = line.split_whitespace();
            let words = words.take_while(|word| !["|", "&&", ">", "<", "#", "(", "2>"].contains(word));
            words
                .map(|word| if word == "N" { "1" } else { word.trim_matches(['\'', '"', ';']) })
                .collect::<Vec<_>>()
                .join(" ")
        };
        lines.map(first).collect()
    }

    fn files_below(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
    }

    #[test]
    fn commands_in_documents_are_commands() {
        use clap::error::ErrorKind;
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut documents = files_below(&root.join("docs"));
        documents.push(root.join("README.md"));
        for package in std::fs::read_dir(&root).unwrap().map(|entry| entry.unwrap().path()) {
            if package.join("src").is_dir() {
                let mut files = files_below(&package.join("src"));
                files.push(package.join("OVERVIEW.md"));
                documents
                    .extend(files.into_iter().filter(|file| file.ends_with("OVERVIEW.md") && file.exists()));
            }
        }
        documents.retain(|path| path.extension().is_some_and(|end| end == "md"));
        // It is generated from the commands, and has their usage lines.
        documents.retain(|path| !path.ends_with("reference/commands.md"));
        let (mut count, mut wrong) = (0, Vec::new());
        for path in documents {
            for line in command_lines(&std::fs::read_to_string(&path).unwrap()) {
                count += 1;
                let Err(error) = crate::command().try_get_matches_from(line.split(' ')) else {
                    continue;
                };
                // A sentence may name a command without all it needs.
                let said_in_part = matches!(
                    error.kind(),
                    ErrorKind::MissingRequiredArgument
                        | ErrorKind::MissingSubcommand
                        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                        | ErrorKind::DisplayHelp
                        | ErrorKind::DisplayVersion
                );
                if !said_in_part {
                    wrong.push(format!("{}: {line}: {error}", path.display()));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        assert!(count > 60, "only {count} commands were found");
    }

    /// docs/reference/dfsctl.md says what each command prints as JSON; the scenario `command-line` holds it to that.
    #[test]
    fn what_every_command_prints_is_documented() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/dfsctl.md");
        let page = std::fs::read_to_string(page).unwrap();
        let first_cells = page.lines().filter_map(|line| line.strip_prefix("| `")?.split(" | ").next());
        let documented: Vec<&str> =
            first_cells.flat_map(|cell| cell.split(", ")).map(|name| name.trim_matches(['`', ' '])).collect();
        let mut all = Vec::new();
        names(&crate::command(), &[], &mut all);
        let is = |row: &str, name: &str| row == name || row.starts_with(&format!("{name} "));
        for name in &all {
            assert!(
                documented.iter().any(|row| is(row, name)),
                "docs/reference/dfsctl.md has no row for {name}"
            );
        }
        for row in documented {
            assert!(
                all.iter().any(|name| is(row, name)),
                "docs/reference/dfsctl.md describes {row}, which is not a command"
            );
        }
    }

    #[test]
    fn every_command_has_an_example() {
        let (mut without, mut seen) = (Vec::new(), 0);
        leaves(&crate::command(), "", &mut without, &mut seen);
        assert!(seen > 30, "{seen} commands");
        assert!(without.is_empty(), "say how to use these, in dfsctl/src/examples.rs: {without:#?}");
    }
}
