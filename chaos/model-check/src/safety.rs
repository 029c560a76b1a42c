//! What the model check and the simulation agree on: when a node deletes a copy, and when a chunk is lost.

/// Whether a delete ticket with this position reaches a copy that is stored with this epoch.
pub fn ticket_deletes(position: u64, epoch: u64) -> bool {
    epoch < position
}

/// What decides whether one chunk is safe. Pieces are its replicas and shards. Only those count that are intact on a disk,
/// also if their node is down, because a reader can wait.
pub struct ChunkSafety {
    pub is_referenced: bool,
    pub state_went_back: bool,
    pub listed_pieces_suffice: bool,
    /// Whether the state lists them or not.
    pub stored_pieces_suffice: bool,
}

impl ChunkSafety {
    /// A reader finds only listed pieces. A state that went back has to find them again, so there it is enough that they exist.
    pub fn is_readable(&self) -> bool {
        if self.state_went_back { self.stored_pieces_suffice } else { self.listed_pieces_suffice }
    }

    pub fn violation(&self) -> Option<&'static str> {
        (self.is_referenced && !self.is_readable()).then_some("a referenced chunk has no readable form")
    }
}
