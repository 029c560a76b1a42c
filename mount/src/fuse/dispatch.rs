//! Runs a call of the file system for the kernel: measures it, ends the wait at an interrupt, and gives back the lookups and
//! handles that the kernel never gets.

use std::sync::Arc;
use std::time::Instant;

use fuser::Errno;
use fuser::asynchronous::{RequestContext, Result};

use super::Adapter;
use crate::fs::{Ending, FileSystem, Stat, finish_interrupted, run_until};
use crate::{error, interrupt, telemetry};

/// The least that an entry of `readdirplus` takes.
const ENTRY_BYTES: usize = 160;

/// What a response makes the kernel hold. It is given back if the caller was interrupted and never gets the response.
#[derive(Default)]
pub(super) struct Holdings {
    pub lookups: Vec<u64>,
    pub handle: Option<(u64, u64)>,
}

impl Holdings {
    pub fn of(stat: &Stat) -> Self {
        Self { lookups: vec![stat.number], handle: None }
    }
}

/// An entry of a directory: the offset behind it, its name, its inode.
pub(super) type Listed = (u64, String, Stat);

impl Adapter {
    pub(super) async fn run<T, F>(
        &self,
        context: &RequestContext,
        name: &'static str,
        call: impl FnOnce(Arc<FileSystem>) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = error::Result<T>> + Send + 'static,
    {
        self.run_holding(context, name, call, |_| Holdings::default()).await
    }

    /// For a change whose response has no content. It succeeds if it is interrupted after it has taken effect.
    pub(super) async fn run_change<F>(
        &self,
        context: &RequestContext,
        name: &'static str,
        call: impl FnOnce(Arc<FileSystem>) -> F,
    ) -> Result<()>
    where
        F: Future<Output = error::Result<()>> + Send + 'static,
    {
        self.dispatch(context, name, call, |_| Holdings::default(), Some(())).await
    }

    pub(super) async fn run_holding<T, F>(
        &self,
        context: &RequestContext,
        name: &'static str,
        call: impl FnOnce(Arc<FileSystem>) -> F,
        holdings: impl FnOnce(&T) -> Holdings + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = error::Result<T>> + Send + 'static,
    {
        self.dispatch(context, name, call, holdings, None).await
    }

    /// An interrupted call goes on as a task, so that it leaves nothing half done. `if_effective`: its response if it has taken
    /// effect by then.
    async fn dispatch<T, F>(
        &self,
        context: &RequestContext,
        name: &'static str,
        call: impl FnOnce(Arc<FileSystem>) -> F,
        holdings: impl FnOnce(&T) -> Holdings + Send + 'static,
        if_effective: Option<T>,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = error::Result<T>> + Send + 'static,
    {
        let (start, mut call) = (Instant::now(), Box::pin(call(Arc::clone(&self.fs))));
        let ending = run_until(&mut call, interrupt::requested(context, self.callers.are_visible)).await;
        let if_effective = if_effective.filter(|_| matches!(ending, Ending::Effective));
        let outcome = if let Ending::Finished(outcome) = ending {
            outcome
        } else {
            let fs = Arc::clone(&self.fs);
            tokio::spawn(async move {
                let held = finish_interrupted(call).await.map(|result| holdings(&result)).unwrap_or_default();
                if let Some((number, handle)) = held.handle {
                    fs.release(number, handle).await;
                }
                held.lookups.into_iter().for_each(|number| fs.forget(number, 1));
            });
            if_effective.ok_or(error::Errno(libc::EINTR))
        };
        if matches!(outcome, Err(error::Errno(libc::ESTALE))) {
            self.fs.expect_repetition(context.pid());
        }
        telemetry::operation(name, outcome.as_ref().err().map(|errno| errno.0), start.elapsed());
        outcome.map_err(|errno| Errno::from_i32(errno.0))
    }

    /// Offers entries to `add` until it returns false. `counts`: the kernel takes each as a lookup.
    pub(super) async fn list(
        &self,
        context: &RequestContext,
        (number, handle, offset): (u64, u64, u64),
        capacity: usize,
        counts: bool,
        mut add: impl FnMut(&Listed) -> bool + Send,
    ) -> Result<()> {
        // The offsets 0 and 1 are those of `.` and `..`.
        let (index, most) = (offset.saturating_sub(2) as usize, capacity / ENTRY_BYTES + 1);
        let call = move |fs: Arc<FileSystem>| async move {
            let (own, entries) = fs.readdir(number, handle, index, most).await?;
            let entries = entries.into_iter().map(|entry| (entry.next as u64 + 2, entry.name, entry.stat));
            Ok((own, entries.collect::<Vec<Listed>>()))
        };
        let holdings = |(_, entries): &(Stat, Vec<Listed>)| Holdings {
            lookups: entries.iter().map(|entry| entry.2.number).collect(),
            handle: None,
        };
        let (own, entries) = self.run_holding(context, "readdir", call, holdings).await?;
        let dots =
            [(1, ".".to_owned(), own), (2, "..".to_owned(), Stat { number: self.fs.parent(number), ..own })];
        let mut has_room = dots.iter().filter(|dot| dot.0 > offset).all(&mut add);
        for entry in &entries {
            has_room = has_room && add(entry);
            if !(has_room && counts) {
                self.fs.forget(entry.2.number, 1);
            }
        }
        Ok(())
    }
}
