//! The tries of one call that are under way. Nearly every call has only one, which then needs no allocation.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

pub(crate) struct Tries<'p, F> {
    slot: Pin<&'p mut Option<F>>,
    /// Those that began while the slot was taken: one for each server at most.
    others: Vec<Pin<Box<F>>>,
}

impl<'p, F: Future> Tries<'p, F> {
    /// `slot` is `pin!(None)`.
    pub fn new(slot: Pin<&'p mut Option<F>>) -> Self {
        Self { slot, others: Vec::new() }
    }

    pub fn push(&mut self, attempt: F) {
        if self.slot.is_none() {
            self.slot.set(Some(attempt));
        } else {
            self.others.push(Box::pin(attempt));
        }
    }

    /// The outcome of the try that ends next. Without a try it waits for ever. Cancelling it loses nothing.
    pub async fn next_ended(&mut self) -> F::Output {
        poll_fn(|cx| {
            if let Some(Poll::Ready(outcome)) =
                self.slot.as_mut().as_pin_mut().map(|attempt| attempt.poll(cx))
            {
                self.slot.set(None);
                return Poll::Ready(outcome);
            }
            for index in 0..self.others.len() {
                if let Poll::Ready(outcome) = self.others[index].as_mut().poll(cx) {
                    drop(self.others.remove(index));
                    return Poll::Ready(outcome);
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn each_try_ends_once_whatever_the_others_do() {
        let slot = pin!(None);
        let mut tries = Tries::new(slot);
        let [first, second, third] = [(); 3].map(|()| {
            let (end, attempt) = oneshot::channel();
            tries.push(attempt);
            end
        });
        for (end, name) in [(third, "third"), (first, "first"), (second, "second")] {
            assert_eq!(tries.next_ended().now_or_never(), None);
            end.send(name).unwrap();
            assert_eq!(tries.next_ended().now_or_never(), Some(Ok(name)));
        }
        assert_eq!(tries.next_ended().now_or_never(), None);
    }
}
