//! Somebody guesses passwords and the names of users, and claims another address for each guess.

use anyhow::{Result, bail, ensure};

use super::ask::{Answer, Ask};
use super::nothing_changes;
use super::world::{PASSWORD, Who, World};

/// The beginning of the addresses that headers claim.
pub const CLAIMED_NETWORK: &str = "203.0.113.";
const HEADERS: [&str; 3] = ["x-forwarded-for", "forwarded", "x-real-ip"];
/// Five guesses are free. Each further one makes the wait twice as long, so even a slow machine soon runs into it.
const MOST_GUESSES: u8 = 12;

pub async fn passwords(world: &World<'_>) -> Result<()> {
    let (victim, other) = (world.user_with_password().await?, world.user_with_password().await?);
    world.done(Who::Nobody, &Ask::login(&victim, PASSWORD)).await?;
    nothing_changes(world, async {
        answers_are_alike(world, &victim).await?;
        for header in HEADERS {
            has_to_wait(world, &victim, header).await?;
        }
        anyhow::Ok(())
    })
    .await?;
    // Another account waits for nothing, and the headers are no reason to refuse it.
    for header in HEADERS {
        world.done(Who::Nobody, &claiming(Ask::login(&other, PASSWORD), header, 1)).await?;
    }
    Ok(())
}

/// A wrong password gets the same answer as a name that nobody has, a user without a password, and a name in other letters.
async fn answers_are_alike(world: &World<'_>, victim: &str) -> Result<()> {
    let said =
        |answer: &Answer| (answer.code, answer.json()["code"].clone(), answer.json()["detail"].clone());
    let wrong = refused(world, &Ask::login(victim, "a guess")).await?;
    for user in ["nobody", "eve", victim.to_uppercase().as_str()] {
        let answer = refused(world, &Ask::login(user, PASSWORD)).await?;
        ensure!(said(&answer) == said(&wrong), "{user} gets {}, and {victim} {}", answer.text, wrong.text);
        world.tried(16);
    }
    Ok(())
}

async fn has_to_wait(world: &World<'_>, victim: &str, header: &'static str) -> Result<()> {
    for number in 0..MOST_GUESSES {
        if refused(world, &claiming(Ask::login(victim, "a guess"), header, number)).await?.code == 429 {
            world.tried(17);
            return Ok(());
        }
    }
    bail!("with {header}, {MOST_GUESSES} guesses did not have to wait")
}

fn claiming(ask: Ask, header: &'static str, number: u8) -> Ask {
    let before = if header == "forwarded" { "for=" } else { "" };
    ask.with(header, &format!("{before}{CLAIMED_NETWORK}{number}"))
}

async fn refused(world: &World<'_>, login: &Ask) -> Result<Answer> {
    let answer = world.ask(Who::Nobody, login).await?;
    world.was_refused(world.line(Who::Nobody, login), false, login, &answer, &[401, 429]).await?;
    Ok(answer)
}
