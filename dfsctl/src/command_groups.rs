//! The two lists of commands: the everyday ones in `dfsctl --help`, and all of them under headings in `dfsctl help`. clap has
//! one heading for all subcommands, so each list goes into a help template.

use clap::Command;

/// Every heading ends in "commands": scripts/references.py and chaos/released/interface.py find the lists by that.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "File commands",
        &["put", "get", "cat", "ls", "find", "stat", "du", "cp", "mv", "rm", "restore", "sync", "share"],
    ),
    ("Mount commands", &["mount", "spool"]),
    ("Bucket and object commands", &["bucket", "quota", "tag", "lock", "upload", "watch", "prove"]),
    ("Migration and mirror commands", &["import", "mirror", "fail-back"]),
    (
        "Access commands",
        &["login", "logout", "user", "group", "policy", "access", "apikey", "s3key", "audit"],
    ),
    (
        "Cluster commands",
        &[
            "status",
            "serve",
            "dev",
            "cluster",
            "join",
            "leave",
            "machine",
            "disk",
            "node",
            "key",
            "pki",
            "kubernetes",
        ],
    ),
    ("Other commands", &["ipfs", "context", "explain", "curl", "chunk", "bench", "completions", "man"]),
];

/// With its frame, this list fits a terminal of 24 lines and 80 columns, and leaves a line for the prompt.
const EVERYDAY: &[(&str, &str)] = &[
    ("serve", "Run a storage server on this machine, with S3 and the web console"),
    ("status", "Show the cluster's health, servers and free space"),
    ("bucket", "Create, list, configure and share buckets"),
    ("ls", "List buckets or files: dfsctl ls dfs://photos/"),
    ("put", "Upload files: dfsctl put cat.jpg dfs://photos/"),
    ("get", "Download files: dfsctl get dfs://photos/cat.jpg ."),
    ("cp", "Copy files inside the cluster"),
    ("mv", "Move or rename files"),
    ("rm", "Delete files"),
    ("restore", "Bring back deleted or overwritten files"),
    ("sync", "Synchronize a local directory to or from a bucket"),
    ("mount", "Mount a bucket as a local directory"),
    ("share", "Make a link for people without an account"),
    ("user", "Add, list and remove users"),
    ("s3key", "Create and revoke credentials for S3 tools"),
    ("explain", "Say what an error code means, and what to do"),
];

/// Replaces the full help with one screen.
pub(crate) fn with_overview(command: Command) -> Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let entries = EVERYDAY.iter().map(|(name, about)| format!("  {literal}{name:<7}{literal:#}  {about}\n"));
    command.help_template(format!(
        "{{about-with-newline}}{{usage-heading}} {{usage}}\n\n{header}Everyday commands:{header:#}\n{}\n\
         `{literal}dfsctl help{literal:#}` lists all commands, the global options and the exit codes.\n\
         `{literal}dfsctl COMMAND --help{literal:#}` shows a command's options and examples.",
        entries.collect::<String>()
    ))
}

pub(crate) fn with_groups(command: Command) -> Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for line in flat_list(&command).lines() {
        // The further lines of a description are indented more, and have no name.
        match line
            .strip_prefix("  ")
            .and_then(|entry| entry.split(' ').next())
            .filter(|name| !name.is_empty())
        {
            Some(name) => {
                if let Some((heading, _)) = GROUPS.iter().find(|(_, names)| names.first() == Some(&name)) {
                    template += &format!("\n{header}{heading}:{header:#}\n");
                }
                template += &line.replacen(name, &format!("{literal}{name}{literal:#}"), 1);
            }
            None => template += line,
        }
        template.push('\n');
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

/// The commands in the order of the groups, as clap aligns and wraps them for this terminal. It adds `help` at the end.
fn flat_list(command: &Command) -> String {
    let entries = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).map(|name| {
        let about = command.find_subcommand(name).and_then(Command::get_about);
        Command::new(name).about(about.cloned().unwrap_or_default())
    });
    let mut list = Command::new("dfsctl")
        .max_term_width(crate::HELP_WIDTH)
        .subcommands(entries)
        .help_template("{subcommands}");
    list.render_help().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let command = crate::command();
        let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        let mut commands: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
        assert!(EVERYDAY.iter().all(|(name, _)| commands.contains(name)));
    }

    #[test]
    fn help_lists_commands_under_their_headings() {
        let help = crate::command().render_help().to_string();
        let mut rest = help.as_str();
        for (heading, names) in GROUPS {
            let entries = names.iter().map(|name| format!("\n  {name}"));
            for wanted in std::iter::once(format!("\n\n{heading}:")).chain(entries) {
                rest = rest
                    .split_once(&wanted)
                    .unwrap_or_else(|| panic!("no {wanted:?} in its place:\n{help}"))
                    .1;
            }
        }
        for wanted in ["\n  help", "\n\nOptions:\n", "--output", "\n\nExamples:\n"] {
            assert!(rest.contains(wanted), "no {wanted:?}:\n{help}");
        }
    }

    #[test]
    fn subcommands_keep_their_own_help() {
        let help =
            crate::command().try_get_matches_from(["dfsctl", "bucket", "--help"]).unwrap_err().to_string();
        assert!(help.contains("\nCommands:\n") && !help.contains("File commands"), "{help}");
    }
}
