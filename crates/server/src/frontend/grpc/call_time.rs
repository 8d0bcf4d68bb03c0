//! The deadline of a unary call, from the `grpc-timeout` header (up to eight digits and a unit).
//! The timeout counts from the arrival of the header, since a large value may arrive well after it.
//!
//! For a write, that is the earliest time at which the header may have arrived (`arrival.rs`). For
//! a read it is when the header was read, because a late read is harmless.
//!
//! The header `kvorum-priority` says whether the call may spend that time waiting for capacity.

use std::time::{Duration, Instant};

use kvorum_node::{FailureKind, RequestError};
use kvorum_wire::v1::request::Operation;
use kvorum_wire::{PRIORITY_HEADER, Priority};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::memory::CallMemory;
use super::status;
use crate::net::accept::ConnectionInfo;

/// The timing of a unary call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallTime {
    /// The earliest time at which the whole request may have arrived.
    pub(super) arrived: Instant,
    /// The deadline, slightly before the client's own so that the outcome still reaches it.
    pub(crate) ends: Option<Instant>,
    pub(crate) priority: Priority,
}

/// The timing recorded when a call's header is read.
#[derive(Clone, Copy, Debug)]
struct Header {
    read: Instant,
    delayed_since: Option<Instant>,
    timeout: Option<Duration>,
    priority: Priority,
}

/// An interceptor that records when a call's header was read.
///
/// # Errors
/// If the call has an unknown priority.
pub(crate) fn note(mut request: Request<()>) -> Result<Request<()>, Status> {
    let (read, timeout) = (Instant::now(), shortened_timeout(request.metadata()));
    let delayed_since = ConnectionInfo::of(&request).backlog.lock().delayed_since();
    let priority = priority(request.metadata())?;
    request.extensions_mut().insert(Header { read, delayed_since, timeout, priority });
    Ok(request)
}

/// The priority of a call, or of all requests of a session.
pub(super) fn priority(metadata: &MetadataMap) -> Result<Priority, Status> {
    let Some(value) = metadata.get(PRIORITY_HEADER) else { return Ok(Priority::Normal) };
    value.to_str().unwrap_or_default().parse().map_err(|unknown| {
        let why = format!("invalid `{PRIORITY_HEADER}`: {unknown}");
        status::of_failure(RequestError::new(FailureKind::Invalid, why))
    })
}

impl Header {
    fn of<T>(request: &Request<T>) -> Self {
        *request.extensions().get().expect("the interceptor records the header of every call")
    }

    fn ends(self, start: Instant) -> Option<Instant> {
        start.checked_add(self.timeout?)
    }
}

impl CallTime {
    pub(crate) fn unlimited(priority: Priority) -> Self {
        Self { arrived: Instant::now(), ends: None, priority }
    }

    pub(crate) fn of_read<T>(request: &Request<T>) -> Self {
        let header = Header::of(request);
        Self { arrived: header.read, ends: header.ends(header.read), priority: header.priority }
    }

    /// After a stall, first lets the connection read its backlog.
    pub(crate) async fn of_write<T>(request: &Request<T>) -> Self {
        let (header, backlog) = (Header::of(request), &ConnectionInfo::of(request).backlog);
        // The client does not see a wait for memory, so its timeout has run meanwhile.
        let now = Instant::now() - CallMemory::of(request).waited();
        let delayed_since = header.delayed_since.or_else(|| backlog.lock().delayed_since());
        if delayed_since.is_some() {
            backlog.catch_up().await;
        }
        let ends = header.ends(header.delayed_since.unwrap_or(header.read));
        Self {
            arrived: delayed_since.map_or(now, |since| since.min(now)),
            ends,
            priority: header.priority,
        }
    }

    /// When an operation's `timeout_ms` starts. The client did not choose the default timeout, so a
    /// stall does not consume it if the client has set a deadline.
    pub(crate) fn timeout_starts(self, operation: &Operation) -> Instant {
        let timeout_ms = match operation {
            Operation::Put(put) => put.timeout_ms,
            Operation::Delete(delete) => delete.timeout_ms,
            Operation::CompareAndSet(request) => request.timeout_ms,
            Operation::Increment(request) => request.timeout_ms,
            Operation::Transact(request) => request.timeout_ms,
            Operation::Get(_) | Operation::Scan(_) | Operation::Range(_) => 0,
        };
        if timeout_ms == 0 && self.ends.is_some() { Instant::now() } else { self.arrived }
    }

    /// The remainder of `timeout`, capped by the call's deadline.
    pub(crate) fn remaining(self, timeout: Duration) -> Duration {
        let left = timeout.saturating_sub(self.arrived.elapsed());
        self.ends.map_or(left, |ends| left.min(ends.saturating_duration_since(Instant::now())))
    }
}

fn shortened_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let timeout = parse(metadata.get("grpc-timeout")?.to_str().ok()?)?;
    Some(timeout - (timeout / 16).min(Duration::from_millis(250)))
}

fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_units_parse_and_invalid_timeouts_are_ignored() {
        let parsed = ["2H", "3M", "99999999S", "1500m", "7u", "8n"]
            .map(|text| parse(text).unwrap().as_nanos());
        assert_eq!(
            parsed,
            [7_200_000_000_000, 180_000_000_000, 99_999_999_000_000_000, 1_500_000_000, 7_000, 8]
        );
        for nonsense in ["", "S", "5", "5s", "-5S", "123456789S", "1.5S", "5é"] {
            assert_eq!(parse(nonsense), None, "{nonsense}");
        }
    }

    #[test]
    fn an_unknown_priority_is_refused_with_the_known_ones() {
        let of = |value: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(PRIORITY_HEADER, value.parse().unwrap());
            priority(&metadata)
        };
        assert_eq!(priority(&MetadataMap::new()).unwrap(), Priority::Normal);
        assert_eq!(of("Bulk").unwrap(), Priority::Bulk);
        let refused = of("low").unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
        assert!(refused.message().contains("`bulk` or `normal`"), "{refused}");
    }

    #[test]
    fn the_deadline_is_slightly_before_the_clients() {
        let timeout = |text: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", text.parse().unwrap());
            shortened_timeout(&metadata)
        };
        assert_eq!(timeout("160m"), Some(Duration::from_millis(150)));
        assert_eq!(timeout("60S"), Some(Duration::from_millis(59_750)));
        assert_eq!(shortened_timeout(&MetadataMap::new()), None);
    }
}
