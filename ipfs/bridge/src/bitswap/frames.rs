//! Messages on a stream: each has its length before it.

use std::io;
use std::io::ErrorKind::{InvalidData, TimedOut, UnexpectedEof};

use bytes::Bytes;
use futures::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::bounds::{MAX_MESSAGE_BYTES, SHORT_MESSAGE_BYTES, patience};

/// The length of the next message. None at the end of the stream.
///
/// # Errors
/// `InvalidData` if it is longer than the protocol allows.
pub async fn next_length(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<usize>> {
    let mut length = 0;
    // Four bytes are enough for the longest message.
    for place in 0..4 {
        let mut byte = [0];
        if stream.read(&mut byte).await? == 0 {
            return if place == 0 { Ok(None) } else { Err(UnexpectedEof.into()) };
        }
        length |= usize::from(byte[0] & 0x7f) << (7 * place);
        if byte[0] & 0x80 == 0 {
            return if length <= MAX_MESSAGE_BYTES { Ok(Some(length)) } else { Err(InvalidData.into()) };
        }
    }
    Err(InvalidData.into())
}

/// The message itself. It takes memory as its bytes come, and not because somebody has announced them.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut body = Vec::with_capacity(length.min(SHORT_MESSAGE_BYTES));
    let mut stream = stream.take(length as u64);
    timeout(patience(length), stream.read_to_end(&mut body)).await.map_err(|_| TimedOut)??;
    if body.len() == length { Ok(body.into()) } else { Err(UnexpectedEof.into()) }
}

/// Sends a message that has its length already.
pub async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let writing = async {
        stream.write_all(message).await?;
        stream.flush().await
    };
    timeout(patience(message.len()), writing).await.map_err(|_| TimedOut)?
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8]) -> io::Result<Option<Bytes>> {
        let mut stream = futures::io::Cursor::new(bytes);
        match next_length(&mut stream).await? {
            Some(length) => read_message(&mut stream, length).await.map(Some),
            None => Ok(None),
        }
    }

    #[tokio::test]
    async fn messages_end_where_they_say() {
        assert_eq!(read(&[]).await.unwrap(), None);
        assert_eq!(read(&[0, 9]).await.unwrap().unwrap(), "");
        assert_eq!(read(b"\x02abc").await.unwrap().unwrap(), "ab");
        let mut long = vec![0x80, 0x01];
        long.extend([7; 128]);
        assert_eq!(read(&long).await.unwrap().unwrap(), vec![7; 128]);
        for (bytes, kind) in [
            (&[0x80][..], UnexpectedEof),
            (&[3, 1, 2], UnexpectedEof),
            (&[0x81, 0x80, 0x80, 0x02], InvalidData),
            (&[0x80, 0x80, 0x80, 0x80, 1], InvalidData),
        ] {
            assert_eq!(read(bytes).await.unwrap_err().kind(), kind, "{bytes:?}");
        }
    }
}
