//! What a script may use.

use std::time::{Duration, Instant};

use kvorum_redis::{Error, Reason};

use crate::meter::cpu_time;

/// The limits of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The work, in the steps of [`kvorum_redis::Budget`]. It includes compiling the source and
    /// converting the result.
    pub steps: u64,
    /// The growth of the Lua heap, including uncollected garbage. It also bounds each buffer
    /// outside that heap, such as the reply.
    pub memory_bytes: usize,
    /// The memory of its commands and their writes in a database; `memory_bytes` by default.
    pub database_bytes: Option<usize>,
    /// When the script is stopped, whatever it has used.
    pub deadline: Option<Instant>,
    /// The same on the clock of its thread's CPU time.
    pub(crate) cpu_deadline: Option<Duration>,
}

impl Limits {
    /// About 1 ms and 2 MiB, for a thread that serves other keys too.
    pub const INLINE: Self = Self {
        steps: 100_000,
        memory_bytes: 2 << 20,
        database_bytes: None,
        deadline: None,
        cpu_deadline: None,
    };
    /// About 1 s and 64 MiB, for a worker thread.
    pub const WORKER: Self = Self {
        steps: 100_000_000,
        memory_bytes: 64 << 20,
        database_bytes: None,
        deadline: None,
        cpu_deadline: None,
    };

    /// The same limits, with a deadline.
    #[must_use]
    pub fn until(self, deadline: Instant) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    /// The same limits for scripts on the calling thread, which may compute for this long from now
    /// on. Waiting for a disk, a CPU or another thread does not count. The steps are set to match.
    #[must_use]
    pub fn computing_for(self, time: Duration) -> Self {
        let steps = Self::WORKER.steps.saturating_mul(time.as_secs().saturating_add(1));
        Self { steps, cpu_deadline: cpu_time().checked_add(time), ..self }
    }
}

/// One of the [`Limits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limit {
    /// [`Limits::steps`].
    Steps,
    /// [`Limits::memory_bytes`].
    Memory,
    /// [`Limits::deadline`], or [`Limits::computing_for`].
    Time,
    /// [`Call::kill`](crate::Call::kill).
    Killed,
}

impl Limit {
    /// The reply for a script that has reached this limit.
    #[must_use]
    pub fn error(self, limits: &Limits) -> Error {
        let (limit, remedy) = match self {
            Self::Steps => (format!("limit of {} steps", limits.steps), "do less work"),
            Self::Memory => {
                let writes =
                    limits.database_bytes.map(|bytes| format!(" ({bytes} for its writes)"));
                let writes = writes.unwrap_or_default();
                (format!("memory limit of {} bytes{writes}", limits.memory_bytes), "hold less data")
            }
            Self::Time => ("time limit".to_owned(), "do less work"),
            Self::Killed => {
                let text = "ERR Script killed by user with SCRIPT KILL; nothing was written";
                return Error::fixed(text).with_reason(Reason::ScriptLimit);
            }
        };
        Error::new(format!(
            "ERR the script exceeded its {limit} and was stopped; nothing was written. Look for \
             an endless loop, or {remedy} in one call"
        ))
        .with_reason(Reason::ScriptLimit)
    }
}
