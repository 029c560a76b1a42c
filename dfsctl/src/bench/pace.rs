//! How fast a client of a benchmark sends and reads bodies.

use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use tokio::time::{Instant, sleep_until};

const SLOW_BYTES_PER_SECOND: f64 = 2e6;
const SLOW_PIECE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Pace {
    Full,
    /// 2 MB a second.
    Slow,
    /// Takes the first bytes of a response and then no more, as a paused video does.
    Paused,
}

impl Pace {
    /// Waits until a body that began at `start` may go on behind its first `bytes`.
    pub async fn wait(self, start: Instant, bytes: u64) {
        match self {
            Self::Full => {}
            Self::Slow => {
                sleep_until(start + Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND)).await
            }
            Self::Paused => std::future::pending().await,
        }
    }

    /// The body of a request at this pace.
    pub fn body(self, content: impl Iterator<Item = Bytes> + Send) -> impl Stream<Item = Bytes> + Send {
        if self != Self::Slow {
            return stream::iter(content).left_stream();
        }
        let pieces = content.flat_map(|piece| {
            let starts = (0..piece.len()).step_by(SLOW_PIECE_BYTES);
            starts.map(move |at| piece.slice(at..piece.len().min(at + SLOW_PIECE_BYTES)))
        });
        let (start, mut sent) = (Instant::now(), 0);
        let paced = stream::iter(pieces).then(move |piece| {
            sent += piece.len() as u64;
            async move {
                self.wait(start, sent).await;
                piece
            }
        });
        paced.right_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_body_is_whole_and_takes_its_time() {
        let content: Bytes = (0..200_000u32).map(|n| (n % 251) as u8).collect();
        let start = Instant::now();
        let pieces: Vec<Bytes> = Pace::Slow.body([content.clone()].into_iter()).collect().await;
        assert!(start.elapsed() >= Duration::from_millis(100));
        assert_eq!((pieces.len(), Bytes::from(pieces.concat())), (4, content));
    }
}
