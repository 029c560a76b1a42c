//! Keeps chunks on the nodes.

mod node_control;
mod seam;

pub use node_control::{NodeControl, NodeTarget, RangeResponse};
pub use seam::{GroupStatus, Membership, MetadataLog, NodeSecrets, ScanMode, Seam, StateCheck, View};
