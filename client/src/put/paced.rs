//! Sending under a rate limit. A chunk waits for its turn before any deadline runs. Then its slices are spread over a few
//! seconds at most, because nodes end a put that stalls or is too slow. So a low limit makes pauses between chunks.
//! A chunk of a gateway waits for the congestion window in the same way.

use std::time::Duration;

use admission::{RateLimit, Reservation};
use dfs_proto::v1;
use dfs_proto::v1::put_request::Part;
use dfs_types::limits::{DATA_MESSAGE_BYTES, FORWARD_STALL_MS};
use futures::{Stream, StreamExt as _};
use tokio::time::{Instant, sleep_until};

use super::chunk::{Upload, Wish};
use crate::Client;
use crate::congestion::WindowPermit;

/// Between two slices.
const LONGEST_GAP: Duration = Duration::from_millis(FORWARD_STALL_MS / 8);
const LONGEST_SPREAD: Duration = Duration::from_secs(8);
/// After a longer wait a chunk is planned again, because its grants expire.
const PLAN_KEEPS: Duration = Duration::from_secs(2);

/// Waits until the chunk may be sent, and leaves its plan in `wish` if that is still fresh. A chunk that the cluster has does
/// not wait.
pub(super) async fn wait_to_send(upload: &Upload, wish: &mut Wish<'_>) -> Option<Reservation> {
    let limit = upload.client.rate_limit.as_ref()?;
    let length = wish.bytes.len() as u64;
    let plan = match wish.plan.take() {
        Some(plan) => plan,
        // After an error it does not wait. Delivery asks again, and reports the error if it stays.
        None => upload.planner.place(wish.id, length, wish.must_send, wish.to_stripe.is_some()).await.ok()?,
    };
    let plan = wish.plan.insert(plan);
    if plan.stored {
        return None;
    }
    let expected = if wish.known && plan.data_shards == 0 { 0 } else { length };
    let start = Instant::now();
    let reservation = limit.reserve(expected, spread(limit, expected, upload.client.patience())).await;
    if start.elapsed() > PLAN_KEEPS {
        wish.plan = None;
    }
    Some(reservation)
}

/// Waits for the congestion window, and drops a plan that has grown old meanwhile.
pub(super) async fn enter_window<'u>(upload: &'u Upload, wish: &mut Wish<'_>) -> Option<WindowPermit<'u>> {
    let window = upload.client.inner.dials.put_window.as_ref()?;
    let start = Instant::now();
    let permit = window.enter(&upload.realm, wish.bytes.len() as u64, upload.client.patience()).await;
    if start.elapsed() > PLAN_KEEPS {
        wish.plan = None;
    }
    permit
}

/// The body of a put of `length` bytes, at the client's pace.
pub(super) fn body<S>(
    client: &Client,
    length: u64,
    body: S,
) -> impl Stream<Item = v1::PutRequest> + Send + use<S>
where
    S: Stream<Item = v1::PutRequest> + Send + 'static,
{
    match &client.rate_limit {
        None => body.left_stream(),
        Some(limit) => {
            let time = spread(limit, length, client.patience());
            spread_over(time, limit.clone(), length, body).boxed().right_stream()
        }
    }
}

/// The time from the first slice of a chunk to the last. It leaves most of the patience for another try.
fn spread(limit: &RateLimit, length: u64, patience: Duration) -> Duration {
    limit.time_of(length).min(LONGEST_GAP * gaps(length)).min(LONGEST_SPREAD).min(patience / 4)
}

fn gaps(length: u64) -> u32 {
    (length.saturating_sub(1) / DATA_MESSAGE_BYTES as u64) as u32
}

fn spread_over(
    time: Duration,
    limit: RateLimit,
    length: u64,
    body: impl Stream<Item = v1::PutRequest>,
) -> impl Stream<Item = v1::PutRequest> {
    let gap = time / gaps(length).max(1);
    let mut next: Option<Instant> = None;
    body.then(move |request| {
        let mut due = None;
        if let Some(Part::Data(slice)) = &request.part {
            limit.charge(slice.len() as u64);
            due = next;
            next = Some(next.unwrap_or_else(Instant::now) + gap);
        }
        async move {
            if let Some(due) = due.filter(|due| *due > Instant::now()) {
                sleep_until(due).await;
            }
            request
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::limits::{KIB, MAX_CHUNK_BYTES, MIB};

    const PATIENCE: Duration = Duration::from_secs(30);

    fn limit(bytes_per_second: u64) -> RateLimit {
        RateLimit::new(bytes_per_second.try_into().unwrap())
    }

    /// When each slice of a chunk goes out, from the moment at which the chunk asks for its turn.
    async fn times(limit: &RateLimit, length: u64) -> Vec<Duration> {
        let (start, time) = (Instant::now(), spread(limit, length, PATIENCE));
        let _reservation = limit.reserve(length, time).await;
        let slice = v1::PutRequest { part: Some(Part::Data(vec![0; DATA_MESSAGE_BYTES].into())) };
        let slices = futures::stream::repeat(slice).take(gaps(length) as usize + 1);
        spread_over(time, limit.clone(), length, slices).map(|_| start.elapsed()).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_chunk_flows_evenly_and_the_next_one_follows_it() {
        let limit = limit(MIB);
        for _ in 0..3 {
            let times = times(&limit, 4 * MIB).await;
            assert!(times[0] < Duration::from_millis(5), "{times:?}");
            assert!(times[15].abs_diff(Duration::from_secs(4)) < Duration::from_millis(5), "{times:?}");
            assert!(times.windows(2).all(|pair| (265..=268).contains(&(pair[1] - pair[0]).as_millis())));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn at_a_low_limit_a_chunk_waits_first_and_then_never_stalls() {
        let tick = Duration::from_millis(2);
        for length in [DATA_MESSAGE_BYTES as u64, MIB, 4 * MIB, MAX_CHUNK_BYTES] {
            let limit = limit(KIB);
            let times = times(&limit, length).await;
            let (first, last) = (times[0], times[times.len() - 1]);
            assert!(last.abs_diff(limit.time_of(length)) <= tick, "{length}: {last:?}");
            assert!(last - first <= PATIENCE / 4 + tick, "{length}");
            assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= LONGEST_GAP + tick), "{length}");
        }
    }
}
