//! Encodes and decodes the messages of all gRPC services with prost. The size of the buffers depends on the
//! type of the message.
//!
//! A data message has 256 KiB, and tonic's default buffer of 8 KiB would have to grow several times for it. So
//! the two types of messages that carry the bytes of chunks get large buffers from the start. All others are
//! small, and keep the default, because every call allocates its buffers.
//!
//! Messages with very many fields are refused before they are decoded.
//!
//! What surrounds a call is the same for all methods, and it is a lot of code. So the metadata service and the client hand
//! over messages that are encoded already ([`unary`](crate::unary)), and that code is compiled once.

use std::any::TypeId;
use std::marker::PhantomData;

use bytes::{Buf as _, BufMut as _, Bytes};
use dfs_types::limits::{DATA_MESSAGE_BYTES, MAX_MESSAGE_FIELDS};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::{ProstCodec, ProstDecoder};

use crate::v1;

/// Bytes around the data in a message: gRPC's prefix, and the tag and length of the field.
const FRAMING_BYTES: usize = 64;
/// Room for a message with data, and for the prefix of the next one. If it were too little, the first such message of each put
/// would make the buffer twice as long.
const BUFFER_BYTES: usize = DATA_MESSAGE_BYTES + 2 * FRAMING_BYTES;

/// `application/grpc+proto` for messages to encode (`T`) and to decode (`U`).
pub struct SizedCodec<T, U> {
    types: PhantomData<(T, U)>,
}

impl<T, U> Default for SizedCodec<T, U> {
    fn default() -> Self {
        Self { types: PhantomData }
    }
}

/// The buffers for messages of type `M`.
fn settings<M: 'static>() -> BufferSettings {
    if carries_data::<M>() {
        BufferSettings::new(BUFFER_BYTES, DATA_MESSAGE_BYTES)
    } else {
        BufferSettings::default()
    }
}

fn carries_data<M: 'static>() -> bool {
    let bulk = [TypeId::of::<v1::PutRequest>(), TypeId::of::<v1::GetResponse>()];
    bulk.contains(&TypeId::of::<M>())
}

impl<T, U> Codec for SizedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = SizedEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        SizedEncoder { settings: settings::<T>(), message: PhantomData }
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(ProstCodec::<T, U>::raw_decoder(settings::<U>()))
    }
}

/// Reserves space for the whole message before it encodes. Later messages of a stream need that too, because
/// the buffer of the one before now belongs to the connection. Behind the message it leaves room for the prefix of the next
/// one, which tonic writes before it asks. Without that room tonic would begin a buffer of 64 KiB, and then have to move it.
pub struct SizedEncoder<T> {
    settings: BufferSettings,
    message: PhantomData<T>,
}

impl<T: Message> Encoder for SizedEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.encoded_len() + FRAMING_BYTES);
        item.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.settings
    }
}

/// Counts the fields of a message before it decodes them. 4 MiB of empty elements of a list would take 200 MiB of memory, and
/// any user could send several such messages at once.
pub struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // tonic gives the whole message in one piece.
        check_fields(buffer.chunk(), field_with_lists::<U>())?;
        self.0.decode(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

/// For messages that are encoded already, and for those that the caller decodes with [`decode`].
#[derive(Clone, Copy, Default)]
pub struct EncodedCodec;

impl Codec for EncodedCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for EncodedCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.len());
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for EncodedCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        // This copies nothing.
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Decodes a message that came through [`EncodedCodec`].
///
/// # Errors
/// Those of the codec for typed messages.
pub fn decode<M: Message + Default + 'static>(message: Bytes) -> Result<M, Status> {
    check_fields(&message, field_with_lists::<M>())?;
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

fn check_fields(message: &[u8], inner: Option<u64>) -> Result<(), Status> {
    if count_fields(message, inner) > MAX_MESSAGE_FIELDS {
        let message = format!("the message has more than {MAX_MESSAGE_FIELDS} fields");
        return Err(Status::resource_exhausted(message));
    }
    Ok(())
}

/// The number of the field whose elements have lists of their own: the chunks of a page have receipts. A commit may bring its
/// last page.
fn field_with_lists<M: 'static>() -> Option<u64> {
    let pages = [(TypeId::of::<v1::AppendPageRequest>(), 3), (TypeId::of::<v1::CommitUploadRequest>(), 10)];
    pages.into_iter().find(|(request, _)| *request == TypeId::of::<M>()).map(|(_, number)| number)
}

/// The fields of an encoded message, with those inside of the field `inner`. If it does not decode, those before the place
/// where it breaks.
fn count_fields(mut bytes: &[u8], inner: Option<u64>) -> usize {
    let mut count = 0;
    while let Some((number, content, rest)) = next_field(bytes) {
        count += 1;
        if inner == Some(number) {
            count += count_fields(content, None);
        }
        bytes = rest;
    }
    count
}

/// The number of the first field, its content if that has a length, and what follows.
fn next_field(bytes: &[u8]) -> Option<(u64, &[u8], &[u8])> {
    let nothing: &[u8] = &[];
    let (key, rest) = varint(bytes)?;
    let (content, rest) = match key & 7 {
        0 => (nothing, varint(rest)?.1),
        1 => (nothing, rest.get(8..)?),
        2 => {
            let (length, rest) = varint(rest)?;
            rest.split_at_checked(usize::try_from(length).ok()?)?
        }
        // The marks around a group. The fields between them count as well.
        3 | 4 => (nothing, rest),
        5 => (nothing, rest.get(4..)?),
        _ => return None,
    };
    Some((key >> 3, content, rest))
}

/// A number of up to ten bytes with seven bits each, and what follows.
pub(crate) fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (place, byte) in bytes.iter().enumerate().take(10) {
        value |= u64::from(byte & 0x7f) << (7 * place);
        if byte & 0x80 == 0 {
            return Some((value, &bytes[place + 1..]));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_chunk_bytes_get_large_buffers() {
        assert!(carries_data::<v1::PutRequest>() && carries_data::<v1::GetResponse>());
        assert!(!carries_data::<v1::PutResponse>() && !carries_data::<v1::ListResponse>());
    }

    #[test]
    fn the_framing_of_a_full_data_message_fits() {
        let data = bytes::Bytes::from(vec![0; DATA_MESSAGE_BYTES]);
        let put = v1::PutRequest { part: Some(v1::put_request::Part::Data(data.clone())) };
        let get = v1::GetResponse { part: Some(v1::get_response::Part::Data(data)) };
        let grpc_prefix = 5;
        for length in [put.encoded_len(), get.encoded_len()] {
            assert!(grpc_prefix + length + FRAMING_BYTES <= BUFFER_BYTES);
        }
    }

    fn count<M: Message + 'static>(message: &M) -> usize {
        count_fields(&message.encode_to_vec(), field_with_lists::<M>())
    }

    #[test]
    fn elements_of_lists_are_counted_also_inside_of_chunks() {
        let receipts = vec![bytes::Bytes::new(); 5];
        let chunk =
            v1::PageChunk { chunk_id: vec![1; 32].into(), size: 1 << 40, receipts, ..Default::default() };
        let upload_id = vec![1; 16].into();
        let page = v1::AppendPageRequest { upload_id, chunks: vec![chunk; 3], ..Default::default() };
        // The id of the upload; three chunks, each with an id, a size and five receipts.
        assert_eq!(count(&page), 1 + 3 * (1 + 2 + 5));
        let commit = v1::CommitUploadRequest { last_page: page.chunks, ..Default::default() };
        assert_eq!(count(&commit), 3 * (1 + 2 + 5));
        let names = v1::CheckCopiesRequest { buckets: vec![String::new(); 7], ..Default::default() };
        assert_eq!(count(&names), 7);
        assert_eq!(
            count(&v1::PutRequest { part: Some(v1::put_request::Part::Data(vec![0x1a; 99].into())) }),
            1
        );
    }

    #[test]
    fn a_message_that_comes_encoded_has_the_same_bound() {
        let decoded = |fields| {
            let names = v1::CheckCopiesRequest { buckets: vec![String::new(); fields], ..Default::default() };
            decode::<v1::CheckCopiesRequest>(names.encode_to_vec().into()).map_err(|status| status.code())
        };
        assert!(decoded(MAX_MESSAGE_FIELDS).is_ok());
        assert_eq!(decoded(MAX_MESSAGE_FIELDS + 1), Err(tonic::Code::ResourceExhausted));
    }

    #[test]
    fn nothing_hides_elements_from_the_count() {
        let hidden: Vec<u8> = [0x1a, 0].repeat(10);
        // A number, eight bytes, four bytes, a group, an empty text, and a number with needless zeros.
        let before: [&[u8]; 6] = [
            &[0x08, 0x81, 0x01],
            &[0x09, 1, 2, 3, 4, 5, 6, 7, 8],
            &[0x0d, 1, 2, 3, 4],
            &[0x0b, 0x0c],
            &[0x12, 0],
            &[0x08, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
        ];
        for before in before {
            let count = count_fields(&[before, &hidden[..]].concat(), None);
            assert!((11..=12).contains(&count), "{count} after {before:?}");
        }
        let broken: [&[u8]; 7] = [&[], &[0x80], &[0x1a], &[0x1a, 5, 1], &[0x0f], &[0xff; 20], &[0x09, 1]];
        for broken in broken {
            assert_eq!(count_fields(broken, Some(3)), 0, "{broken:?}");
        }
    }
}
