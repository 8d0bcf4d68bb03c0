//! A document that all visitors share, built at most once a second.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::error::ApiError;

const LIFETIME: Duration = Duration::from_secs(1);

/// The document, and when its build began, or ended if it was slow.
pub(super) struct Shared<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Shared<T> {
    /// Awaits `build` only if the document is out of date. The caller must have been authorised.
    pub(super) async fn get(
        &self,
        build: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let asked = Instant::now();
        let mut last = self.0.lock().await;
        // Those who waited for a slow build take its result, instead of each starting another.
        if let Some((_, document)) = last.as_ref().filter(|(began, _)| asked < *began + LIFETIME) {
            return Ok(document.clone());
        }
        let (began, document) = (Instant::now(), build.await?);
        let began = if began.elapsed() < LIFETIME { began } else { Instant::now() };
        *last = Some((began, document.clone()));
        Ok(document)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn visitors_share_a_build_until_it_is_a_second_old() {
        let (shared, builds) = (Shared::default(), Cell::new(0));
        let visit = || {
            shared.get(async {
                builds.set(builds.get() + 1);
                tokio::time::sleep(LIFETIME * 5 / 4).await;
                Ok(builds.get())
            })
        };
        let (first, second) = tokio::join!(visit(), visit());
        assert_eq!([first.unwrap(), second.unwrap()], [1, 1]);
        tokio::time::sleep(LIFETIME).await;
        assert_eq!(visit().await.unwrap(), 2);
    }
}
