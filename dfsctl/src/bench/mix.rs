//! The row `mix`: each stream puts, reads, lists and deletes objects of its own, as a table or a log store does.
//!
//! A stream has its own folder, so it knows what each get and list must return. Its lists pass all the names that it has
//! deleted. Cycles are always finished, so the shares of the operations do not depend on the server's speed.

use super::interface::Stream;
use super::tally::{Attempts, Tally, Verdict};
use super::turn::{Load, Stored, random_name};
use crate::CliError;

pub(super) const PUTS_PER_CYCLE: u64 = 2;

/// The number says which of the cycle's objects is meant, or how many a list must find.
#[derive(Clone, Copy)]
enum Step {
    Put(usize),
    Get(usize),
    Head(usize),
    List(usize),
    Delete(usize),
}

const CYCLE: [Step; 10] = [
    Step::Put(0),
    Step::Get(0),
    Step::Put(1),
    Step::Get(1),
    Step::Head(0),
    Step::Get(0),
    Step::Delete(0),
    Step::List(1),
    Step::Get(1),
    Step::Delete(1),
];

/// The prefix of one stream's keys.
pub(super) struct MixFolder(String);

impl MixFolder {
    pub fn new(load: &Load) -> Self {
        Self(format!("{}{}/", load.prefix, random_name()))
    }

    pub async fn cycle(
        &mut self,
        load: &Load,
        stream: &mut Stream,
        tally: &mut Tally,
    ) -> Result<(), CliError> {
        let objects: [Stored; PUTS_PER_CYCLE as usize] = std::array::from_fn(|_| load.new_object(&self.0));
        for step in CYCLE {
            let mut attempts = Attempts::begin();
            loop {
                let result = match step {
                    Step::Put(object) => load.put(stream, &objects[object]).await,
                    Step::Get(object) => load.get(stream, &objects[object]).await,
                    Step::Head(object) => load.head(stream, &objects[object]).await,
                    Step::List(keys) => load.list(stream, &self.0, keys).await,
                    Step::Delete(object) => stream.s3()?.delete(&objects[object].path).await,
                };
                match tally.count(&mut attempts, result).await? {
                    Verdict::Done => break,
                    Verdict::Retry => {}
                    Verdict::Failed => {
                        // The request may have had its effect, so the content of this folder is unknown now.
                        *self = Self::new(load);
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}
