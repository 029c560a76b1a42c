//! A full outer join of two sorted listings, in constant memory.

use futures::stream::{self, LocalBoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::CliError;

/// Entries in ascending order of their keys, each key once.
pub type SortedStream<'a, K, V> = LocalBoxStream<'a, Result<(K, V), CliError>>;

/// Each key, with what either side has for it. It ends with an error as soon as a side fails or is out of order, because
/// callers delete what one side lacks.
pub fn merge_join<'a, K: Ord + Clone + 'a, A: 'a, B: 'a>(
    left: SortedStream<'a, K, A>,
    right: SortedStream<'a, K, B>,
) -> SortedStream<'a, K, (Option<A>, Option<B>)> {
    let cursors = (Cursor::new(left), Cursor::new(right));
    let joined = stream::try_unfold(cursors, |(mut left, mut right)| async move {
        let (a, b) = futures::try_join!(left.peek(), right.peek())?;
        let Some(key) = a.into_iter().chain(b).min().cloned() else { return Ok(None) };
        let values = (left.take(&key), right.take(&key));
        Ok(Some(((key, values), (left, right))))
    });
    joined.boxed_local()
}

struct Cursor<'a, K, V> {
    entries: stream::Fuse<SortedStream<'a, K, V>>,
    /// The last key that was read, and its value until that is taken.
    key: Option<K>,
    value: Option<V>,
}

impl<'a, K: Ord, V> Cursor<'a, K, V> {
    fn new(entries: SortedStream<'a, K, V>) -> Self {
        Self { entries: entries.fuse(), key: None, value: None }
    }

    async fn peek(&mut self) -> Result<Option<&K>, CliError> {
        if self.value.is_none() {
            let Some((key, value)) = self.entries.try_next().await? else { return Ok(None) };
            if self.key.as_ref().is_some_and(|last| *last >= key) {
                return Err(CliError::failed(
                    "the server does not list its keys in order, which this command needs",
                ));
            }
            (self.key, self.value) = (Some(key), Some(value));
        }
        Ok(self.key.as_ref())
    }

    fn take(&mut self, key: &K) -> Option<V> {
        self.value.take_if(|_| self.key.as_ref() == Some(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a key and `!` an error. In the result, `-` is a side that lacks the key.
    async fn joined(left: &'static str, right: &'static str) -> String {
        let entry = |key| if key == '!' { Err(CliError::failed("down")) } else { Ok((key, key)) };
        let side = |keys: &'static str| stream::iter(keys.chars().map(entry)).boxed_local();
        let pairs = merge_join(side(left), side(right)).map(|entry| match entry {
            Ok((_, (a, b))) => format!("{}{}", a.unwrap_or('-'), b.unwrap_or('-')),
            Err(_) => "!".to_owned(),
        });
        pairs.collect::<Vec<_>>().await.join(" ")
    }

    #[tokio::test]
    async fn a_side_that_fails_never_looks_empty() {
        assert_eq!(joined("acde", "bc").await, "a- -b cc d- e-");
        assert_eq!(joined("", "a").await, "-a");
        assert_eq!(joined("a!", "abc").await, "aa !");
        assert_eq!(joined("ba", "bc").await, "bb !");
    }
}
