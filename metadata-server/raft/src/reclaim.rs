//! Gives the space of deleted rows and small files back to the disk: the sooner, the less is free, and never with more
//! temporary space than there is. `kv/tombstones.rs` and `kv/deleted_content.rs` say how. `retention.rs` does it for the log.
//! It also walks the tombstones of deleted names ahead of lists (`kv/name_scans.rs`).
//!
//! Owner: [`run`], one task per member. It keeps nothing, so it goes on after a restart.

use std::io;
use std::sync::Arc;

use metadata_core::kv::Space as KeySpace;

use super::background::until_next_look;
use super::kv::{Damage, Headroom};
use super::space::{Database, Space, has_no_room, spare};
use super::storage::log_store::LogStore;
use super::storage::state_store::StateStore;

#[derive(Clone)]
struct Reclaimer {
    log: LogStore,
    state: Arc<StateStore>,
    space: Arc<Space>,
    damage: Damage,
}

pub(super) async fn run(log: LogStore, state: Arc<StateStore>, space: Arc<Space>, damage: Damage) {
    let mut found = damage.watch();
    let reclaimer = Reclaimer { log, state, space, damage };
    loop {
        if let Err(error) = reclaimer.pass().await {
            tracing::warn!(%error, "cannot free the space of deleted metadata");
        }
        let probe = |this: &Reclaimer| this.state.db().probe_deleted_names().map_err(io::Error::other);
        if !reclaimer.damage.is_found()
            && let Err(error) = reclaimer.blocking(probe).await
        {
            tracing::warn!(%error, "cannot scan the tombstones of deleted names");
        }
        let spare = reclaimer.space.room().as_ref().map(spare);
        tokio::select! {
            () = until_next_look(&reclaimer.log, &reclaimer.state, spare) => {}
            // The next look ends a relocation that is under way.
            Ok(()) = found.changed() => {}
        }
    }
}

impl Reclaimer {
    /// Each step is a task of its own, so that a member that stops waits for one step at most.
    async fn pass(&self) -> io::Result<()> {
        if !self.blocking(Self::look).await? || self.damage.is_found() {
            return Ok(());
        }
        for keys in [KeySpace::Inline, KeySpace::State] {
            let plan =
                move |this: &Self| this.state.db().deletions(keys, this.headroom()).map_err(io::Error::other);
            for step in self.blocking(plan).await? {
                let compact = move |this: &Self| {
                    this.space.look()?;
                    this.state.db().compact_deletions(keys, &step, this.headroom()).map_err(io::Error::other)
                };
                self.blocking(compact).await?;
            }
        }
        self.blocking(Self::look).await.map(drop)
    }

    /// Says whether the disk runs short, so that deletions should not wait.
    fn look(&self) -> io::Result<bool> {
        let (db, headroom) = (self.state.db(), self.headroom());
        self.space.note_buffered(Database::Log, self.log.buffered_bytes());
        self.space.note_buffered(Database::State, db.buffered_bytes());
        db.free_deleted_content(headroom)?;
        Ok(headroom.free > 0 && !headroom.is_ample_for(db.bytes().map_err(io::Error::other)?))
    }

    /// The last of the space is for votes and for entries that are under way.
    fn headroom(&self) -> Headroom {
        match self.space.room_of(Database::State) {
            Some(room) if has_no_room(&room) => Headroom { free: room.free / 2, ample: 0 },
            Some(room) => Headroom::of(&room),
            None => Headroom::UNLIMITED,
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let this = self.clone();
        tokio::task::spawn_blocking(move || work(&this)).await?
    }
}
