//! The last step before a command does what cannot be undone: it shows its plan, and on a terminal leaves time for Ctrl-C.
//!
//! It asks no question, because a script that runs on a terminal, as under `ssh -t`, would wait for the answer for ever.

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use crate::format::printable;
use crate::{CliError, Context};

const WAIT: Duration = Duration::from_secs(10);

// No doc comment: clap would take it for the help of a command that flattens this.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub struct Countdown {
    /// On a terminal, do not wait ten seconds for Ctrl-C
    #[arg(long, short)]
    pub yes: bool,
}

impl Countdown {
    /// Call it after all checks and before the first change. `plan` may have several lines.
    ///
    /// # Errors
    /// If the terminal cannot show the plan.
    pub async fn announce(self, context: &Context, plan: &str) -> Result<(), CliError> {
        self.wait(context, plan, "This cannot be undone. ").await
    }

    /// The same for a change that can be taken back, but may not be what was meant.
    ///
    /// # Errors
    /// If the terminal cannot show the plan.
    pub async fn announce_reversible(self, context: &Context, plan: &str) -> Result<(), CliError> {
        self.wait(context, plan, "").await
    }

    async fn wait(self, context: &Context, plan: &str, stakes: &str) -> Result<(), CliError> {
        let plan = plan.lines().map(printable).collect::<Vec<_>>().join("\n");
        // Any of the three, so that neither `| tee` nor `xargs` takes the wait away.
        let is_watched = std::io::stdin().is_terminal()
            || std::io::stdout().is_terminal()
            || std::io::stderr().is_terminal();
        if self.yes || !is_watched {
            context.output.note(plan);
            return Ok(());
        }
        let seconds = WAIT.as_secs();
        let notice = format!(
            "{plan}\n{stakes}It begins in {seconds} seconds: Ctrl-C cancels it, and --yes does not wait."
        );
        let notice = if context.output.is_json() {
            serde_json::json!({ "warning": notice }).to_string()
        } else {
            notice
        };
        let later = context.interrupt_message();
        context.set_interrupt_message("cancelled; nothing was changed");
        // Also with --quiet: the wait would look like a hang.
        writeln!(std::io::stderr(), "{notice}").map_err(|error| CliError::io("showing the plan", error))?;
        tokio::time::sleep(WAIT).await;
        context.set_interrupt_message(later);
        Ok(())
    }
}
