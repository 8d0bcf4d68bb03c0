//! A result that callers share, so that the work does not grow with their number.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// A result is reused for this long after its computation began.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The latest result, and until when callers that arrive get it.
pub(super) struct Shared<T>(Mutex<Option<(Arc<T>, Instant)>>);

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> Shared<T> {
    /// Runs `compute` unless there is a recent result, or one is being computed.
    pub(super) async fn get(&self, compute: impl Future<Output = Option<T>>) -> Option<Arc<T>> {
        self.get_until(|began| Instant::now().max(began + MAX_AGE), compute).await
    }

    /// Shares only a result whose computation begins after this call.
    pub(super) async fn get_fresh(
        &self,
        compute: impl Future<Output = Option<T>>,
    ) -> Option<Arc<T>> {
        self.get_until(|began| began, compute).await
    }

    async fn get_until(
        &self,
        shared_until: fn(Instant) -> Instant,
        compute: impl Future<Output = Option<T>>,
    ) -> Option<Arc<T>> {
        let arrived = Instant::now();
        let mut latest = self.0.lock().await;
        if let Some((result, _)) = latest.as_ref().filter(|(_, until)| arrived <= *until) {
            return Some(Arc::clone(result));
        }
        let began = Instant::now();
        let result = Arc::new(compute.await?);
        *latest = Some((Arc::clone(&result), shared_until(began)));
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn callers_share_even_a_slow_result_but_not_an_old_one() {
        let shared = Shared::default();
        let slow = async {
            tokio::time::sleep(MAX_AGE + Duration::from_millis(10)).await;
            Some(1)
        };
        let both = tokio::join!(shared.get(slow), shared.get(async { Some(2) }));
        assert_eq!(both, (Some(Arc::new(1)), Some(Arc::new(1))));
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(shared.get(async { Some(3) }).await, Some(Arc::new(3)));
    }
}
