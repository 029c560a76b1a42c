//! Signatures of the pieces of a body. Each covers the one before it, and only the metadata service can check them. It gets many
//! with one question.

use aws_lc_rs::digest::{Context, SHA256};
use dfs_client::v1::{CheckPiecesRequest, SignedPiece};
use dfs_types::limits::MAX_CHECKED_PIECES;
use s3_protocol::canonical::Chain;

/// So many pieces wait for a question. Clients make pieces of 64 KiB, so a question is asked every 32 MiB.
const WAITING: usize = 512;
const _: () = assert!(WAITING < MAX_CHECKED_PIECES);

pub struct Pieces {
    chain: Chain,
    /// Of the present piece.
    hash: Context,
    waiting: Vec<Piece>,
}

struct Piece {
    hash: [u8; 32],
    signature: [u8; 32],
    trailer: bool,
}

impl Pieces {
    pub fn new(chain: Chain) -> Self {
        Self { chain, hash: Context::new(&SHA256), waiting: Vec::new() }
    }

    /// Content of the present piece.
    pub fn update(&mut self, content: &[u8]) {
        self.hash.update(content);
    }

    /// The present piece is complete. `trailer`: it was no content, but the headers behind it.
    pub fn end(&mut self, signature: [u8; 32], trailer: bool) {
        let hash = std::mem::replace(&mut self.hash, Context::new(&SHA256)).finish();
        let hash = hash.as_ref().try_into().expect("SHA-256 has 32 bytes");
        self.waiting.push(Piece { hash, signature, trailer });
    }

    /// Whether it is time to ask.
    pub fn are_many(&self) -> bool {
        self.waiting.len() >= WAITING
    }

    /// What to ask about the pieces that wait. They wait no longer.
    pub fn question(&mut self) -> CheckPiecesRequest {
        let bytes = |bytes: [u8; 32]| bytes.to_vec().into();
        let last = self.waiting.last().map_or(self.chain.last, |piece| piece.signature);
        let piece = |piece: Piece| SignedPiece {
            hash: bytes(piece.hash),
            signature: bytes(piece.signature),
            trailer: piece.trailer,
        };
        CheckPiecesRequest {
            access_key: self.chain.access_key.clone(),
            time: self.chain.time.clone(),
            scope: self.chain.scope.clone(),
            before: bytes(std::mem::replace(&mut self.chain.last, last)),
            pieces: self.waiting.drain(..).map(piece).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::digest::digest;

    #[test]
    fn a_question_begins_where_the_one_before_it_ended() {
        let chain = Chain {
            access_key: "DFS".into(),
            time: "20260102T030405Z".into(),
            scope: "20260102/us-east-1/s3/aws4_request".into(),
            last: [0; 32],
        };
        let mut pieces = Pieces::new(chain);
        for place in 1..=3 {
            pieces.update(b"he");
            pieces.update(b"llo");
            pieces.end([place; 32], place == 3);
            if place == 2 {
                let first = pieces.question();
                assert_eq!((first.before.as_ref(), first.pieces.len()), (&[0; 32][..], 2));
                assert_eq!(first.pieces[1].hash.as_ref(), digest(&SHA256, b"hello").as_ref());
                assert_eq!(first.pieces[1].signature.as_ref(), [2; 32]);
            }
        }
        let second = pieces.question();
        assert_eq!((second.before.as_ref(), second.pieces.len()), (&[2; 32][..], 1));
        assert!(second.pieces[0].trailer);
    }
}
