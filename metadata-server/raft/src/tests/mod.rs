//! Tests of consensus as a whole: openraft's conformance suite, a data directory through crashes
//! and losses, and real groups of members over TLS.

mod cluster;
mod conformance;
mod damage;
mod directory;
mod divergence;
mod group;
mod index_line;
mod install;
mod lease;
mod lossy;
mod membership;
mod pipeline;
mod recovery;
mod seeded;
mod slow_link;
mod stale_tail;
mod stalls;
mod stuck;
mod toy;
mod transfer;
