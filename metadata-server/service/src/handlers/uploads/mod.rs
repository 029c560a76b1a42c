//! Uploads, from the first plan to the commit.

pub mod plan;

pub mod inline;
pub(crate) mod stalled_nodes;
mod stripes;
pub(crate) mod transaction;

mod abort;
mod chunk_list;
mod chunk_secrets;
mod deferred;
mod degraded_stripe;
mod full_nodes;
mod listed_copies;
mod multipart;
mod pages;
mod realms;
mod restore;
mod sampled_placement;
mod space_check;
