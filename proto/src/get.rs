//! Gets a chunk from a node. The bytes are taken from the frames of HTTP/2 as they come (`pieces.rs`).

use std::future::poll_fn;
use std::pin::Pin;

use bytes::Bytes;
use http_body::Body as _;
use prost::Message as _;
use tonic::body::Body;
use tonic::{Request, Status};

use crate::frames::{self, Encoded, NodeChannel};
use crate::pieces::{self, Malformed, Pieces};
use crate::v1::{GetHeader, GetRequest, GetResponse, get_response::Part};

pub const PATH: &str = "/dfs.v1.ChunkData/Get";

/// What comes of a chunk.
pub enum Piece {
    Header(GetHeader),
    /// Of any length. It may be a part of the frame in which it came, so it should not be kept for long.
    Data(Bytes),
}

/// A chunk that is coming.
pub struct Coming {
    body: Body,
    /// What came, and was not given out yet.
    came: Bytes,
    pieces: Pieces,
    /// The connection stays open for as long as somebody has this.
    _node: Box<dyn Send>,
}

/// Makes the call.
///
/// # Errors
/// The status with which the node refuses the call.
pub async fn get(mut node: impl NodeChannel, request: Request<GetRequest>) -> Result<Coming, Status> {
    let request = request.map(|message| frames::request(futures::stream::iter([Encoded::whole(&message)])));
    let body = frames::call(&mut node, PATH, request).await?;
    Ok(Coming { body, came: Bytes::new(), pieces: Pieces::default(), _node: Box::new(node) })
}

impl Coming {
    /// The next piece; none at the end.
    ///
    /// # Errors
    /// The status with which the call ended, or why its messages cannot be read.
    pub async fn next(&mut self) -> Result<Option<Piece>, Status> {
        loop {
            if let Some(piece) = take(&mut self.pieces, &mut self.came)? {
                return Ok(Some(piece));
            }
            let frame = poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await;
            let frame = frame.transpose()?.ok_or_else(no_status)?;
            match frame.into_data() {
                Ok(data) => self.came = data,
                Err(frame) => {
                    let trailers = frame.into_trailers().map_err(|_| no_status())?;
                    if frames::is_ok(&trailers) {
                        return if self.pieces.are_whole() { Ok(None) } else { Err(malformed()) };
                    }
                    return Err(Status::from_header_map(&trailers).unwrap_or_else(no_status));
                }
            }
        }
    }
}

/// Takes the next piece out of what came. None if more has to come first.
fn take(pieces: &mut Pieces, came: &mut Bytes) -> Result<Option<Piece>, Status> {
    loop {
        return match pieces.take(came).map_err(|Malformed| malformed())? {
            None => Ok(None),
            Some(pieces::Piece::DataBegins(_)) => continue,
            Some(pieces::Piece::Data(data)) => Ok(Some(Piece::Data(data))),
            Some(pieces::Piece::Other(message)) => match GetResponse::decode(message) {
                Ok(GetResponse { part: Some(Part::Header(header)) }) => Ok(Some(Piece::Header(header))),
                _ => Err(malformed()),
            },
        };
    }
}

fn malformed() -> Status {
    Status::internal("the node's answer is malformed")
}

fn no_status() -> Status {
    Status::unknown("the node's answer ended without a status")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::DATA;
    use crate::frames::tests::prefixed;
    use crate::pieces::MAX_HEADER_BYTES;

    fn encoded(part: Part) -> Vec<u8> {
        prefixed(&GetResponse { part: Some(part) })
    }

    /// The header and all data, if the bytes come in pieces of this length.
    fn read(all: &[u8], piece: usize) -> Result<(Option<GetHeader>, Vec<u8>, bool), Status> {
        let (mut pieces, mut header, mut data) = (Pieces::default(), None, Vec::new());
        for came in all.chunks(piece) {
            let mut came = Bytes::copy_from_slice(came);
            while let Some(piece) = take(&mut pieces, &mut came)? {
                match piece {
                    Piece::Header(found) => header = Some(found),
                    Piece::Data(found) => data.extend_from_slice(&found),
                }
            }
            assert!(came.is_empty());
        }
        Ok((header, data, pieces.are_whole()))
    }

    #[test]
    fn pieces_are_found_wherever_the_frames_are_cut() {
        let header = GetHeader { sealed_length: 9, proof: vec![7; 64].into(), ..Default::default() };
        let slices = [vec![1; 300], vec![2; 1], vec![], vec![DATA; 2 * MAX_HEADER_BYTES]];
        let mut all = encoded(Part::Header(header.clone()));
        slices.iter().for_each(|slice| all.extend(encoded(Part::Data(slice.clone().into()))));
        for piece in [1, 2, 3, 5, 6, 7, 64, 1000, all.len()] {
            let (found, data, whole) = read(&all, piece).unwrap();
            assert_eq!((found.as_ref(), whole), (Some(&header), true), "pieces of {piece}");
            assert!(data == slices.concat(), "pieces of {piece}");
        }
        let (_, data, whole) = read(&all[..all.len() - 1], 1000).unwrap();
        assert!(!whole && data.len() == slices.concat().len() - 1);
    }

    #[test]
    fn what_is_no_message_is_refused() {
        let data = encoded(Part::Data(vec![1; 300].into()));
        let with = |at: usize, byte: u8| {
            let mut changed = data.clone();
            changed[at] = byte;
            changed
        };
        let endless = [&[0, 0, 0, 0, 99, DATA][..], &[0x80; 20]].concat();
        let long = [0, 0xff, 0, 0, 0, 0x0a];
        // Compressed; another length than that of the data; another field; nothing in it.
        for bad in [
            with(0, 1),
            with(4, 0),
            with(4, 0xff),
            with(5, 0x1a),
            endless,
            long.to_vec(),
            vec![0, 0, 0, 0, 0],
        ] {
            assert!(read(&bad, 7).is_err(), "{:?}", &bad[..5]);
        }
    }
}
