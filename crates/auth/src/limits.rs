//! A user's rate limits, as settings. It does not enforce them.

use core::num::NonZeroU64;

/// How much one user may ask of each node. The default is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    requests: Option<NonZeroU64>,
    bytes: Option<NonZeroU64>,
}

impl RateLimits {
    /// Limits per second. `None` and 0 both mean unlimited.
    #[must_use]
    pub fn new(requests: Option<u64>, bytes: Option<u64>) -> Self {
        Self {
            requests: requests.and_then(NonZeroU64::new),
            bytes: bytes.and_then(NonZeroU64::new),
        }
    }

    /// The limit on requests per second; never 0.
    #[must_use]
    pub fn requests_per_second(&self) -> Option<u64> {
        self.requests.map(NonZeroU64::get)
    }

    /// The limit on bytes per second; never 0.
    #[must_use]
    pub fn bytes_per_second(&self) -> Option<u64> {
        self.bytes.map(NonZeroU64::get)
    }

    /// Whether neither limit is set.
    #[must_use]
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }
}
