//! Remembers the CORS rules of buckets for a moment. Browsers ask before anybody has signed anything, so strangers must not
//! be able to keep the cluster busy with such questions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_client::v1::CorsRule;
use dfs_client::{Client, DfsError};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How long rules are remembered. A change that came through another gateway holds here after this time.
const LIFE: Duration = Duration::from_secs(2);
/// Most bytes of rules that are remembered, of all buckets together.
const MOST_BYTES: usize = 4 * 1024 * 1024;
/// Most questions to the cluster at the same time.
const QUESTIONS: usize = 8;
/// What a text or an entry takes beside its bytes.
const OVERHEAD: usize = 64;

type Rules = Arc<Vec<CorsRule>>;

/// Clones share it.
#[derive(Clone)]
pub struct Remembered {
    known: Arc<Mutex<Known>>,
    questions: Arc<Semaphore>,
}

#[derive(Default)]
struct Known {
    rules: HashMap<String, (Rules, Instant)>,
    bytes: usize,
}

impl Default for Remembered {
    fn default() -> Self {
        Self { known: Arc::default(), questions: Arc::new(Semaphore::new(QUESTIONS)) }
    }
}

impl Remembered {
    /// The rules of a bucket. One that does not exist has none.
    ///
    /// # Errors
    /// If no metadata server answers.
    pub async fn rules(&self, client: &Client, bucket: &str) -> Result<Rules, DfsError> {
        if let Some(rules) = self.find(bucket) {
            return Ok(rules);
        }
        let _place = self.questions.acquire().await;
        // Somebody may have asked meanwhile.
        if let Some(rules) = self.find(bucket) {
            return Ok(rules);
        }
        let rules = client.find_cors(bucket).await?;
        Ok(self.remember(bucket, rules))
    }

    /// Remembers new rules of a bucket at once, so that the user who has set them can rely on them.
    pub fn remember(&self, bucket: &str, rules: Vec<CorsRule>) -> Rules {
        let (bytes, rules) = (bytes(bucket, &rules), Arc::new(rules));
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.bytes + bytes > MOST_BYTES {
            // Then everything is forgotten. It would be asked for again soon anyway.
            *known = Known::default();
        }
        known.bytes += bytes;
        let old = known.rules.insert(bucket.to_owned(), (Arc::clone(&rules), Instant::now()));
        if let Some((old, _)) = old {
            known.bytes -= self::bytes(bucket, &old);
        }
        rules
    }

    fn find(&self, bucket: &str) -> Option<Rules> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let (rules, since) = known.rules.get(bucket)?;
        (since.elapsed() < LIFE).then(|| Arc::clone(rules))
    }
}

/// The memory that the rules of a bucket take, about.
fn bytes(bucket: &str, rules: &[CorsRule]) -> usize {
    let texts = |rule: &CorsRule| {
        let all = [&rule.origins, &rule.methods, &rule.headers, &rule.exposed];
        all.into_iter().flatten().map(|text| text.len() + OVERHEAD).sum::<usize>() + rule.id.len()
    };
    bucket.len() + 2 * OVERHEAD + rules.iter().map(|rule| texts(rule) + 2 * OVERHEAD).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(bytes: usize) -> Vec<CorsRule> {
        vec![CorsRule { id: "a".repeat(bytes), ..Default::default() }]
    }

    #[tokio::test(start_paused = true)]
    async fn rules_are_remembered_for_a_moment() {
        let remembered = Remembered::default();
        remembered.remember("photos", rules(1));
        assert_eq!(remembered.find("photos").as_deref(), Some(&rules(1)));
        assert_eq!(remembered.find("others"), None);
        tokio::time::advance(LIFE).await;
        assert_eq!(remembered.find("photos"), None);
    }

    #[tokio::test]
    async fn they_take_a_bounded_amount_of_memory() {
        let remembered = Remembered::default();
        for _ in 0..2 * MOST_BYTES / 1000 {
            remembered.remember("photos", rules(1000));
        }
        let taken = || remembered.known.lock().unwrap().bytes;
        assert_eq!(taken(), bytes("photos", &rules(1000)), "the same bucket again takes nothing more");
        for number in 0..2 * MOST_BYTES / 1000 {
            remembered.remember(&number.to_string(), rules(1000));
            assert!(taken() <= MOST_BYTES);
        }
        assert!(remembered.known.lock().unwrap().rules.len() > 1);
    }
}
