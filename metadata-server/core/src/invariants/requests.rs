//! Each recorded request has its index by position, through which it expires.

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::requests::{Requests, RequestsByPosition};

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let requests = all::<Requests>(kv)?;
    hold(all::<RequestsByPosition>(kv)?.len() == requests.len(), || "requests by position".into())?;
    for ((principal, request), row) in &requests {
        let index = one::<RequestsByPosition>(kv, &(row.position, *principal, *request))?;
        hold(index.is_some(), || format!("request {request} would stay for ever"))?;
    }
    Ok(())
}
