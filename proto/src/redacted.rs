//! `Debug` without content, for messages with key material that stand inside printable ones.

use std::fmt;

use crate::v1;

macro_rules! redacted {
    ($($message:ident),*) => {$(
        impl fmt::Debug for v1::$message {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    )*};
}

redacted!(DeferredContent, JoinRequest, PlanChunksRequest, PlanChunksResponse);
