//! The headings under which `dfsctl --help` lists the commands. clap has one heading for all subcommands, so the list goes
//! into the help template.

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
    ("Access commands", &["login", "logout", "user", "group", "apikey", "s3key", "audit"]),
    (
        "Cluster commands",
        &["serve", "dev", "cluster", "join", "leave", "machine", "disk", "node", "key", "pki", "kubernetes"],
    ),
    (
        "IPFS commands",
        &[
            "add",
            "publish",
            "unpublish",
            "publications",
            "pin",
            "status",
            "peers",
            "findprovs",
            "dht",
            "pubsub",
        ],
    ),
    ("Other commands", &["context", "explain", "curl", "chunk", "bench", "completions", "man"]),
];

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
        let mut commands: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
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
