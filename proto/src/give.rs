//! A node's side of the call of `get.rs`: reads the request, and writes the chunk without copying it (`frames.rs`).

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Response;

use crate::codec;
use crate::frames::{self, Encoded, PREFIX_BYTES};
use crate::v1::{GetRequest, GetResponse, get_response::Part};

/// The request, from all that the caller has sent.
///
/// # Errors
/// `invalid_argument` if that is not one whole message.
pub fn asked(mut body: Bytes) -> Result<GetRequest, Status> {
    let is_whole = |[compressed, length @ ..]: &[u8; PREFIX_BYTES]| {
        *compressed == 0 && u32::from_be_bytes(*length) as usize == body.len() - PREFIX_BYTES
    };
    if !body.first_chunk().is_some_and(is_whole) {
        return Err(Status::invalid_argument("the call has no whole request"));
    }
    codec::decode(body.split_off(PREFIX_BYTES))
}

/// The answer with these messages.
pub fn answer(messages: BoxStream<'static, Result<GetResponse, Status>>) -> Response<Body> {
    let encoded = messages.map_ok(|message| match message.part {
        Some(Part::Data(data)) => Encoded::data(data),
        _ => Encoded::whole(&message),
    });
    frames::response(encoded)
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use prost::Message as _;
    use tonic::Code;

    use super::*;
    use crate::frames::tests::prefixed;
    use crate::v1::GetHeader;

    /// The frames of an answer, and the status at its end.
    fn sent(messages: Vec<Result<GetResponse, Status>>) -> (Vec<Bytes>, Status) {
        let (frames, status) =
            frames::tests::sent(answer(futures::stream::iter(messages).boxed()).into_body());
        (frames, status.expect("an answer has a status"))
    }

    #[test]
    fn the_answer_is_that_of_grpc_and_its_bytes_are_not_copied() {
        let header = GetHeader { sealed_length: 9, proof: vec![7; 64].into(), ..Default::default() };
        let data = Bytes::from(vec![5; 262_144]);
        let parts = [Part::Header(header), Part::Data(data.clone()), Part::Data(Bytes::from_static(b"end"))];
        let messages = parts.map(|part| GetResponse { part: Some(part) });
        let expected: Vec<_> = messages.iter().flat_map(prefixed).collect();
        let (frames, status) = sent(Vec::from(messages.map(Ok)));
        assert!(frames.concat() == expected);
        assert!(frames.iter().any(|frame| frame.as_ptr() == data.as_ptr()));
        assert_eq!(status.code(), Code::Ok);
        let (frames, status) = sent(vec![Err(Status::data_loss("gone"))]);
        assert_eq!((frames.len(), status.code(), status.message()), (0, Code::DataLoss, "gone"));
    }

    #[test]
    fn a_request_is_one_whole_message() {
        let request = GetRequest { first_group: 7, ..Default::default() };
        let message = request.encode_to_vec();
        let body = [&[0, 0, 0, 0, message.len() as u8][..], &message].concat();
        assert_eq!(asked(body.clone().into()).unwrap(), request);
        for bad in [&body[..0], &body[..4], &body[..body.len() - 1], &[&body[..], &[0]].concat()] {
            assert!(asked(Bytes::copy_from_slice(bad)).is_err());
        }
        let compressed = [&[1][..], &body[1..]].concat();
        assert!(asked(compressed.into()).is_err());
    }
}
