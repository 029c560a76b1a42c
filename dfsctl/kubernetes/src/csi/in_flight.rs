//! One operation at a time for each mount. CSI wants a second one refused with `ABORTED`, and the kubelet then retries.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tonic::Status;

#[derive(Default)]
pub(super) struct InFlight(Mutex<HashSet<String>>);

pub(super) struct InFlightGuard<'a> {
    all: &'a InFlight,
    id: String,
}

impl InFlight {
    pub fn begin(&self, id: &str) -> Result<InFlightGuard<'_>, Status> {
        if !self.ids().insert(id.to_owned()) {
            return Err(Status::aborted(format!("an earlier call for the mount {id} has not ended")));
        }
        Ok(InFlightGuard { all: self, id: id.to_owned() })
    }

    pub fn is_idle(&self) -> bool {
        self.ids().is_empty()
    }

    fn ids(&self) -> MutexGuard<'_, HashSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.all.ids().remove(&self.id);
    }
}
