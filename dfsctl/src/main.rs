//! `dfsctl`, the command line of a cluster. Each command has a file of its own.

mod access;
mod access_level;
mod ambiguous_values;
mod apikey;
mod audit;
mod bench;
mod bucket;
mod chunk;
mod command_groups;
mod context_command;
mod cors;
mod curl;
mod examples;
mod explain;
mod file;
mod folder_grant;
mod handover;
mod iam_policy;
mod import;
mod invitation;
mod ipfs;
mod key;
mod key_pair;
mod lifecycle;
mod link;
mod link_policy;
mod login;
mod lost_links;
mod markdown;
mod mirror;
mod moment;
mod mount;
mod notifications;
#[cfg(test)]
mod parser_tests;
mod password;
mod quota;
mod rule_file;
mod s3key;
mod shell;
mod status;
mod upload;
mod user;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use dfs_types::{Clock as _, SystemClock};
use dfsctl_kit::{
    bucket_conversion, context, flag_values, key_file, output, private_file, progress, quick_builds,
    rest_connection, s3_flags, signals, table,
};
use dfsctl_kubernetes as kubernetes;
use dfsctl_setup::{admin_recovery, cluster, dev, machine, node, pki};
use tool_kit::{blocking, error, format, safe_write, text_file};
use tracing::Instrument;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry};

use context::Context;
use error::{CliError, Exit};
use file::{cat, cp, du, find, get, lock, ls, mv, prove, put, restore, rm, stat, sync, tag, watch};
use output::{Colour, Format, Output};

/// When a command has ended, tasks that still run get this long to clean up.
const LAST_WORK: std::time::Duration = std::time::Duration::from_millis(300);
/// How long a command that has ended waits for a collector of traces. Spans that it has not taken by then are lost.
const LAST_SPANS: std::time::Duration = std::time::Duration::from_millis(500);

/// Help is wrapped at this column, also on a wider terminal.
const HELP_WIDTH: usize = 110;

const EXAMPLES: &str = "\
Examples:
  dfsctl bucket create photos
  dfsctl put holiday.jpg dfs://photos/2026/
  dfsctl put -r pictures dfs://photos/all
  dfsctl sync pictures dfs://photos/all    # only what has changed
  dfsctl ls -r -l dfs://photos/
  dfsctl get dfs://photos/2026/holiday.jpg .
  tar c docs | dfsctl put - dfs://photos/docs.tar
  dfsctl cat dfs://photos/docs.tar | tar t
  dfsctl ipfs add cat.jpg                  # published: anyone can read it by its CID
  dfsctl --timeout 60 ls dfs://photos/     # waits longer for a cluster that is slow or far away

Addresses are dfs://BUCKET/KEY, s3://BUCKET/KEY or /BUCKET/KEY. Write `--` before a name that begins with a dash.
Exit codes: 0 ok, 1 failed or done in part, 2 usage, 3 not found, 4 conflict, 5 denied,
6 unavailable or timed out, 7 integrity, 130 interrupted.";

/// Stores files in a Distribute cluster and looks after it.
#[derive(Parser)]
#[command(name = "dfsctl", version = dfs_types::build::VERSION, after_help = EXAMPLES, max_term_width = HELP_WIDTH)]
struct Cli {
    /// The cluster: a dfsctl.toml [env: DFSCTL_CONFIG] [default: the current context, then the dev cluster, then this machine's]
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The cluster, by a name that `dfsctl context` knows
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "config")]
    context: Option<String>,
    /// How long a call to the cluster may take, with all retries. Transfers go on as long as something moves [default:
    /// timeout_seconds in the dfsctl.toml, or 10]
    #[arg(long, global = true, value_name = "SECONDS", env = "DFSCTL_TIMEOUT", hide_env_values = true)]
    #[arg(value_parser = flag_values::timeout)]
    timeout: Option<u64>,
    /// Colour in text: auto is on a terminal, unless NO_COLOR is set
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    color: Colour,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
    /// Print results and errors only
    #[arg(long, short, global = true)]
    quiet: bool,
    /// What the client itself logs, to stderr: error, warn, info, debug, trace
    #[arg(long, global = true, env = "DFSCTL_LOG", default_value = "off", hide = true)]
    log_level: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Put(put::PutArgs),
    Get(get::GetArgs),
    Sync(sync::SyncArgs),
    Mount(mount::MountArgs),
    Spool(mount::spool::SpoolArgs),
    Cat(cat::CatArgs),
    Ls(ls::LsArgs),
    Find(find::FindArgs),
    Du(du::DuArgs),
    Watch(watch::WatchArgs),
    Stat(stat::StatArgs),
    Prove(prove::ProveArgs),
    Rm(rm::RmArgs),
    Restore(restore::RestoreArgs),
    Mv(mv::MvArgs),
    Cp(cp::CpArgs),
    Mirror(mirror::MirrorArgs),
    FailBack(mirror::fail_back::FailBackArgs),
    Tag(tag::TagArgs),
    Lock(lock::LockArgs),
    Share(link::ShareArgs),
    Upload(upload::UploadArgs),
    Import(import::ImportArgs),
    Ipfs(ipfs::commands::IpfsArgs),
    #[command(flatten)]
    IpfsAlias(ipfs::commands::Aliased),
    Status(status::StatusArgs),
    Bucket(bucket::BucketArgs),
    Node(node::NodeArgs),
    Cluster(cluster::ClusterArgs),
    Join(machine::join::JoinArgs),
    Leave(machine::leave::LeaveArgs),
    Machine(machine::command::MachineCommandArgs),
    Disk(machine::disk_command::DiskArgs),
    Chunk(chunk::ChunkArgs),
    User(user::UserArgs),
    Group(user::GroupArgs),
    Policy(iam_policy::PolicyArgs),
    Access(access::AccessArgs),
    Quota(quota::QuotaArgs),
    #[command(name = "apikey")]
    ApiKey(apikey::ApiKeyArgs),
    #[command(name = "s3key")]
    S3Key(s3key::S3KeyArgs),
    Key(key::KeyArgs),
    Audit(audit::AuditArgs),
    Login(login::LoginArgs),
    Logout(login::LogoutArgs),
    Curl(curl::CurlArgs),
    Bench(bench::BenchArgs),
    Pki(pki::PkiArgs),
    Kubernetes(kubernetes::KubernetesArgs),
    Explain(explain::ExplainArgs),
    Serve(dfsctl_setup::serve::ServeArgs),
    Dev(dev::DevArgs),
    Context(context_command::ContextArgs),
    Completions(shell::CompletionsArgs),
    Man(shell::ManArgs),
}

/// The whole command line, with its examples and groups.
fn command() -> clap::Command {
    command_groups::with_groups(examples::with_examples(ipfs::commands::hide_aliases(Cli::command())))
}

fn main() -> ExitCode {
    dfs_client::keep_freed_memory(32, None);
    let line = match mount::fstab::command_line() {
        Ok(line) => line,
        Err(error) => {
            Output::default().error(&error);
            return error.exit.code().into();
        }
    };
    let mut command = command();
    // clap gives `dfsctl help` and `dfsctl --help` the same template. Subcommands have their own.
    if !line.iter().any(|word| word == "help") {
        command = command_groups::with_overview(command);
    }
    let parsed = command
        .try_get_matches_from_mut(line)
        .and_then(|matches| Cli::from_arg_matches(&matches).map(|cli| (cli, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(mut error) => {
            lifecycle::correct_tip(&mut error);
            if error.use_stderr() && wants_json(std::env::args_os()) {
                Output::new(Format::Json, false).error(&usage(&error));
            } else {
                // Help and version are answers, not errors; nothing more can be done if printing fails.
                let _ = error.print();
            }
            let exit = if error.use_stderr() { Exit::Usage } else { Exit::Ok };
            return exit.code().into();
        }
    };
    let logs_by_default = matches!(cli.command, Command::Mount(_)) && cli.log_level == "off";
    init_logging(if logs_by_default { mount::LOG_FILTER } else { &cli.log_level });
    let named = format!("dfsctl {}", matches.subcommand_name().unwrap_or_default());
    table::use_colour(cli.color.wanted());
    let timeout = cli.timeout.map(std::time::Duration::from_secs);
    let context = Context::new(cli.config, cli.context, timeout, Output::new(cli.output, cli.quiet));
    match ambiguous_values::check(&command, &matches, SystemClock::new().unix_millis()) {
        Ok(warnings) => warnings.into_iter().for_each(|warning| context.output.warning(warning)),
        Err(error) => {
            context.output.error(&error);
            return Exit::Usage.code().into();
        }
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            context.output.error(&CliError::io("starting threads", error));
            return Exit::Failed.code().into();
        }
    };
    // These watch for signals themselves: `serve` and `dev` stop their servers first, and a mount commits what it has.
    let watches_signals = matches!(cli.command, Command::Serve(_) | Command::Dev(_) | Command::Mount(_))
        || matches!(&cli.command, Command::Bench(args) if args.watches_signals())
        || matches!(&cli.command, Command::Kubernetes(args) if args.watches_signals());
    let span = tracing::info_span!("command", otel.name = named, otel.kind = "client");
    let work = async {
        tokio::select! {
            // So the signals are watched before the command invites a Ctrl-C, and one that has come stops the next step.
            biased;
            () = interrupted(), if !watches_signals => Err(CliError::interrupted(context.interrupt_message())),
            result = run(cli.command, context.clone()) => result,
        }
    };
    let result = runtime.block_on(work.instrument(span));
    if result.is_err() {
        runtime.block_on(dfs_client::finish_aborts());
    }
    context.keep_known_servers();
    // Tasks remove half-written files in this time. One that waits for a dead server is given up.
    runtime.shutdown_timeout(LAST_WORK);
    traces::flush(LAST_SPANS);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if error.code != error::BROKEN_PIPE {
                context.output.error(&error);
            }
            error.exit.code().into()
        }
    }
}

/// Whether a command line asks for JSON. It could not be parsed, so this looks only for the option.
fn wants_json(args: impl Iterator<Item = OsString>) -> bool {
    let args: Vec<_> = args.take_while(|arg| arg != "--").collect();
    args.windows(2).any(|two| two[0] == "--output" && two[1] == "json")
        || args.iter().any(|arg| arg == "--output=json")
}

/// What is wrong with a command line, in a sentence.
fn usage(error: &clap::Error) -> CliError {
    if error.kind() == clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return CliError::usage("a command is missing").with_hint("--help lists the commands");
    }
    let text = error.render().to_string();
    let sentence = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    CliError::usage(sentence.split_whitespace().collect::<Vec<_>>().join(" ")).with_hint("see --help")
}

async fn run(command: Command, context: Context) -> Result<(), CliError> {
    match command {
        Command::Put(args) => put::run(args, &context).await,
        Command::Get(args) => get::run(args, &context).await,
        Command::Sync(args) => sync::run(args, &context).await,
        Command::Mount(args) => mount::run(args, &context).await,
        Command::Spool(args) => mount::spool::run(args, &context).await,
        Command::Cat(args) => cat::run(args, &context).await,
        Command::Ls(args) => ls::run(args, &context).await,
        Command::Find(args) => find::run(args, &context).await,
        Command::Du(args) => du::run(args, &context).await,
        Command::Watch(args) => watch::run(args, &context).await,
        Command::Stat(args) => stat::run(args, &context).await,
        Command::Prove(args) => prove::run(args, &context).await,
        Command::Rm(args) => rm::run(args, &context).await,
        Command::Restore(args) => restore::run(args, &context).await,
        Command::Mv(args) => mv::run(args, &context).await,
        Command::Cp(args) => cp::run(args, &context).await,
        Command::Mirror(args) => mirror::run(args, &context).await,
        Command::FailBack(args) => mirror::fail_back::run(args, &context).await,
        Command::Tag(args) => tag::run(args, &context).await,
        Command::Lock(args) => lock::run(args, &context).await,
        Command::Share(args) => link::run(args, &context).await,
        Command::Upload(args) => upload::run(args, &context).await,
        Command::Import(args) => import::run(args, &context).await,
        Command::Ipfs(args) => ipfs::commands::run(args, &context).await,
        Command::IpfsAlias(command) => command.run(&context).await,
        Command::Status(args) => status::run(args, &context).await,
        Command::Bucket(args) => bucket::run(args, &context).await,
        Command::Node(args) => node::run(args, &context).await,
        Command::Cluster(args) => cluster::run(args, &context).await,
        Command::Join(args) => machine::join::run(args, &context).await,
        Command::Leave(args) => machine::leave::run(args, &context).await,
        Command::Machine(args) => machine::command::run(args, &context).await,
        Command::Disk(args) => machine::disk_command::run(args, &context).await,
        Command::Chunk(args) => chunk::run(args, &context).await,
        Command::User(args) => user::run(args, &context).await,
        Command::Group(args) => user::run_group(args, &context).await,
        Command::Policy(args) => iam_policy::run(args, &context).await,
        Command::Access(args) => access::run(args, &context).await,
        Command::Quota(args) => quota::run(args, &context).await,
        Command::ApiKey(args) => apikey::run(args, &context).await,
        Command::S3Key(args) => s3key::run(args, &context).await,
        Command::Key(args) => key::run(args, &context).await,
        Command::Audit(args) => audit::run(args, &context).await,
        Command::Login(args) => login::login(args, &context).await,
        Command::Logout(args) => login::logout(args, &context).await,
        Command::Curl(args) => curl::run(args, &context).await,
        Command::Bench(args) => bench::run(args, &context).await,
        Command::Pki(args) => pki::run(args, &context).await,
        Command::Kubernetes(args) => kubernetes::run(args, &context).await,
        Command::Explain(args) => explain::run(args, &context),
        Command::Serve(args) => Box::pin(dfsctl_setup::serve::run(args, &context)).await,
        Command::Dev(args) => dev::run(args, &context).await,
        Command::Context(args) => context_command::run(args, &context).await,
        Command::Completions(args) => shell::completions(&args, &context),
        Command::Man(args) => shell::man(&args, &context),
    }
}

/// Resolves at the first signal that asks dfsctl to end.
async fn interrupted() {
    match signals::Signals::watch() {
        Ok(mut signals) => signals.next().await,
        Err(_) => std::future::pending().await,
    }
}

/// Sets up logs if they are wanted, and traces if there is a collector.
fn init_logging(level: &str) {
    let mut layers: Vec<Box<dyn Layer<Registry> + Send + Sync>> = Vec::new();
    match traces::layer("dfsctl", &std::process::id().to_string()) {
        Ok(Some(spans)) => layers.push(spans.boxed()),
        Ok(None) => {}
        Err(reason) => eprintln!("warning: {reason}"),
    }
    if level != "off" {
        let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(std::io::stderr);
        layers.push(lines.with_filter(EnvFilter::new(level)).boxed());
    }
    if !layers.is_empty() {
        tracing_subscriber::registry().with(layers).init();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        command().debug_assert();
    }

    #[test]
    fn what_is_wrong_with_a_command_line_is_a_sentence() {
        let sentence = |line: &str| {
            let error = command().try_get_matches_from(line.split(' ')).unwrap_err();
            usage(&error).message
        };
        assert_eq!(sentence("dfsctl lss"), "unrecognized subcommand 'lss'");
        assert_eq!(sentence("dfsctl get"), "the following required arguments were not provided: <PATH>...");
        assert_eq!(sentence("dfsctl bucket"), "a command is missing");
        let wants = |line: &str| wants_json(line.split(' ').map(OsString::from));
        assert!(wants("dfsctl lss --output json") && wants("dfsctl --output=json lss"));
        assert!(!wants("dfsctl lss --output text") && !wants("dfsctl put -- --output json"));
    }

    /// `get -r --version` got the current versions and did not say so.
    #[test]
    fn a_version_belongs_to_one_file() {
        for line in ["get --version 7 dfs://abc/d out", "cp --version 7 dfs://abc/d dfs://abc/e"] {
            let parsed = |options: &str| {
                command().try_get_matches_from(format!("dfsctl {line}{options}").split(' ')).is_ok()
            };
            assert!(parsed("") && !parsed(" -r"), "{line}");
        }
    }

    #[test]
    fn share_takes_a_path_or_a_command() {
        let parsed = |line: &str| Cli::try_parse_from(line.split(' ')).is_ok();
        assert!(parsed("dfsctl share dfs://abc/d --expires 1d") && parsed("dfsctl share ls --output json"));
        assert!(!parsed("dfsctl share dfs://abc/d ls") && !parsed("dfsctl share rm"));
    }

    #[test]
    fn names_with_dashes_go_behind_two_dashes() {
        let cli =
            Cli::try_parse_from(["dfsctl", "put", "--output", "json", "--", "-rf", "dfs://abc/-rf"]).unwrap();
        let Command::Put(args) = cli.command else { panic!("not put") };
        assert_eq!((cli.output, args.recursive), (Format::Json, false));
    }

    /// `put tree -r dfs://docs/` was refused: each part of the names, before and behind the option, had to have two.
    #[test]
    fn options_may_stand_between_names() {
        for name in ["put", "get"] {
            let line = ["dfsctl", name, "one", "-r", "two", "three", "-T", "four"];
            let matches = command().try_get_matches_from(line).unwrap();
            let (_, matches) = matches.subcommand().unwrap();
            let paths: Vec<_> = matches.get_many::<OsString>("paths").unwrap().collect();
            assert_eq!(paths, ["one", "two", "three", "four"]);
        }
    }
}
