//! One pin takes the place of another one. The old pin can have the only copy of what the new one needs. So it is hidden at
//! once, but its content stays published until the new pin is pinned or removed.
//!
//! Both notes name each other, and the old pin is deleted only if they agree. So a request that was broken off between the two
//! notes leaves two ordinary pins. If the new pin is replaced before it is pinned, the notes form a chain.

use super::records::{MOST_PINS, end};
use super::{Pin, Pins, Record, State};
use crate::{ErrorCode, Result};

impl Pins {
    /// Queues a new pin in the place of the pin `id`.
    ///
    /// # Errors
    /// As [`Self::add`] and [`Self::hide`].
    pub async fn replace(&self, id: &str, pin: Pin, now_unix_ms: u64) -> Result<Record> {
        let record = self.create(pin, State::Queued, now_unix_ms, None, Some(id.to_owned())).await?;
        self.hide(id, Some(record.id())).await?;
        Ok(record)
    }

    /// Removes the pins that this one has replaced, if it is pinned. If that is broken off, the next call goes on.
    pub async fn finish_replacement(&self, mut record: Record) -> Result<()> {
        let Some(old) = record.replaces.clone().filter(|_| record.state == State::Pinned) else {
            return Ok(());
        };
        self.remove_replaced(&record).await?;
        if self.read(&old).await?.is_some() {
            // Its note does not name this pin, but it may do so in a moment.
            return Ok(());
        }
        record.replaces = None;
        match self.save(&mut record).await {
            // Somebody else has done the same, or the pin was given up.
            Err(error) if error.code == ErrorCode::VersionMismatch => Ok(()),
            saved => saved,
        }
    }

    /// Removes the pin that this one has replaced, and all before it. The oldest goes first, so that the chain never has a gap.
    pub(super) async fn remove_replaced(&self, record: &Record) -> Result<()> {
        // Only ids, because thousands of notes would take gigabytes. The owner can write them by hand, and make a circle of them.
        let (mut chain, mut next) = (vec![record.id()], record.replaces.clone());
        while let Some(id) = next.filter(|id| chain.len() <= MOST_PINS && !chain.contains(id)) {
            let Some(older) = self.replaced(&id, &chain[chain.len() - 1]).await? else { break };
            chain.push(id);
            next = older.replaces;
        }
        for (newer, id) in chain.iter().zip(&chain[1..]).rev() {
            let Some(oldest) = self.replaced(id, newer).await? else { continue };
            let oldest = self.begin_removal(oldest).await?;
            end(self.client(), &oldest.path).await?;
            self.clear(&oldest.id()).await?;
        }
        Ok(())
    }

    /// The pin `id`, if its note says that `newer` has taken its place.
    async fn replaced(&self, id: &str, newer: &str) -> Result<Option<Record>> {
        Ok(self.read(id).await?.filter(|older| older.replaced_by.as_deref() == Some(newer)))
    }
}
