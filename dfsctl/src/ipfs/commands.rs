//! `dfsctl ipfs`. Its commands were released without the word `ipfs`, and those names stay as hidden aliases.

use clap::{Command, Subcommand};

use super::{add, peers, pin, publications, publish, pubsub, status};
use crate::{CliError, Context};

/// Publish files on IPFS, where anyone can read them, and pin content
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs add cat.jpg\n  dfsctl ipfs publications\n  dfsctl ipfs unpublish CID"
)]
pub(crate) struct IpfsArgs {
    #[command(subcommand)]
    command: IpfsCommand,
}

#[derive(Subcommand, Debug)]
enum IpfsCommand {
    #[command(flatten)]
    Aliased(Aliased),
    // Its alias is `dfsctl status`, which also shows the cluster.
    Status(status::StatusArgs),
}

// No doc comment: clap would take it for the help of a command that flattens this.
#[derive(Subcommand, Debug)]
pub(crate) enum Aliased {
    Add(add::AddArgs),
    Publish(publish::PublishArgs),
    Unpublish(publish::UnpublishArgs),
    Publications(publications::PublicationsArgs),
    Pin(pin::PinArgs),
    Peers(peers::PeersArgs),
    #[command(name = "findprovs")]
    FindProvs(peers::FindprovsArgs),
    Dht(peers::DhtArgs),
    Pubsub(pubsub::PubsubArgs),
}

pub(crate) fn hide_aliases(dfsctl: Command) -> Command {
    dfsctl.mut_subcommands(|command| {
        let is_alias = Aliased::has_subcommand(command.get_name());
        if is_alias { command.hide(true) } else { command }
    })
}

pub(crate) async fn run(args: IpfsArgs, context: &Context) -> Result<(), CliError> {
    match args.command {
        IpfsCommand::Aliased(command) => command.run(context).await,
        IpfsCommand::Status(args) => status::run(&args.content, context).await,
    }
}

impl Aliased {
    pub(crate) async fn run(self, context: &Context) -> Result<(), CliError> {
        match self {
            Self::Add(args) => add::run(args, context).await,
            Self::Publish(args) => publish::publish(args, context).await,
            Self::Unpublish(args) => publish::unpublish(args, context).await,
            Self::Publications(args) => publications::run(args, context).await,
            Self::Pin(args) => pin::run(args, context).await,
            Self::Peers(args) => peers::peers(args, context).await,
            Self::FindProvs(args) => peers::findprovs(args, context).await,
            Self::Dht(args) => peers::dht(args, context).await,
            Self::Pubsub(args) => pubsub::run(args, context).await,
        }
    }
}
