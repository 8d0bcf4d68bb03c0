//! Settings for retrying indeterminate writes by write id. `client` performs the retries.

/// The clients' retry policy for indeterminate writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retries {
    /// Maximum number of retries per write.
    pub most: u8,
    /// Whether all clients with a write in flight retry it as soon as a network partition heals.
    pub storms: bool,
}
