//! Per-call options. Client-wide settings are in `config.rs`.
//!
//! Setters accept a value or an `Option` of it, where `None` selects the default.

use core::time::Duration;

use bytes::Bytes;

use crate::convert::millis;
use crate::{Consistency, Cursor, Level};

/// Options of a get.
#[derive(Debug, Clone, Copy, Default)]
pub struct GetOptions {
    pub(crate) level: Option<Level>,
    pub(crate) consistency: Option<Consistency>,
    pub(crate) timeout: Option<Duration>,
}

/// Options of a put.
#[derive(Debug, Clone, Default)]
pub struct PutOptions {
    pub(crate) level: Option<Level>,
    pub(crate) consistency: Option<Consistency>,
    pub(crate) ttl: Option<Ttl>,
    pub(crate) context: Bytes,
    pub(crate) copy: Option<(u32, u64)>,
    pub(crate) timeout: Option<Duration>,
}

/// A TTL that overrides the keyspace's default.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Ttl {
    Of(Duration),
    /// An absolute expiry time, in milliseconds since the Unix epoch.
    Until(u64),
    Forever,
}

impl Ttl {
    /// The TTL for the wire, where 0 means no expiry. An absolute expiry time has none.
    pub(crate) fn millis(self) -> Option<u64> {
        match self {
            Ttl::Of(ttl) => Some(millis(ttl).max(1)),
            Ttl::Forever => Some(0),
            Ttl::Until(_) => None,
        }
    }

    pub(crate) fn expires_at(self) -> Option<u64> {
        if let Ttl::Until(unix_ms) = self { Some(unix_ms) } else { None }
    }
}

/// Options of a delete.
#[derive(Debug, Clone, Default)]
pub struct DeleteOptions {
    pub(crate) level: Option<Level>,
    pub(crate) consistency: Option<Consistency>,
    pub(crate) context: Bytes,
    pub(crate) timeout: Option<Duration>,
}

/// Options of a scan.
#[derive(Debug, Clone, Default)]
pub struct ScanOptions {
    pub(crate) prefix: Bytes,
    pub(crate) from: Option<Cursor>,
    pub(crate) limit: Option<u64>,
    pub(crate) keys_only: bool,
    pub(crate) roots: bool,
    pub(crate) pages: bool,
    pub(crate) pages_of: Option<Bytes>,
    pub(crate) level: Option<Level>,
    pub(crate) timeout: Option<Duration>,
}

impl GetOptions {
    /// Uses the keyspace's consistency settings and the client's timeout.
    #[must_use]
    pub fn new() -> GetOptions {
        GetOptions::default()
    }

    /// Sets the read consistency level (R): the number of replicas that must respond.
    #[must_use]
    pub fn level(mut self, level: impl Into<Option<Level>>) -> GetOptions {
        self.level = level.into();
        self
    }

    /// Selects a sloppy or strict quorum. The default is the keyspace's setting.
    #[must_use]
    pub fn consistency(mut self, consistency: impl Into<Option<Consistency>>) -> GetOptions {
        self.consistency = consistency.into();
        self
    }

    /// Sets the timeout of this call, including retries.
    #[must_use]
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> GetOptions {
        self.timeout = timeout.into();
        self
    }
}

impl PutOptions {
    /// Uses the keyspace's consistency settings and TTL, and the client's timeout.
    #[must_use]
    pub fn new() -> PutOptions {
        PutOptions::default()
    }

    /// Sets the write consistency level (W): the number of replicas that must store the write
    /// durably.
    #[must_use]
    pub fn level(mut self, level: impl Into<Option<Level>>) -> PutOptions {
        self.level = level.into();
        self
    }

    /// Selects a sloppy or strict quorum. The default is the keyspace's setting.
    #[must_use]
    pub fn consistency(mut self, consistency: impl Into<Option<Consistency>>) -> PutOptions {
        self.consistency = consistency.into();
        self
    }

    /// Sets the TTL, rounded up to a millisecond. It starts when the node accepts the write.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> PutOptions {
        self.ttl = ttl.into().map(Ttl::Of);
        self
    }

    /// Makes the value permanent, even if the keyspace has a default TTL.
    #[must_use]
    pub fn forever(mut self) -> PutOptions {
        self.ttl = Some(Ttl::Forever);
        self
    }

    /// Sets an absolute expiry time, in milliseconds since the Unix epoch, instead of a TTL. A
    /// restored value thus keeps its original expiry, however long the call takes.
    #[must_use]
    pub fn expires_at_ms(mut self, unix_ms: u64) -> PutOptions {
        self.ttl = Some(Ttl::Until(unix_ms));
        self
    }

    /// Makes a write to a `causal` keyspace idempotent: the value is stored once, however often and
    /// through whichever nodes it is written with the same expiry, `number` and time. This lets an
    /// import retry indeterminate writes. Otherwise, every write without a context adds a sibling.
    ///
    /// `number` distinguishes equal values of one key. `at_unix_ms` is the time of the first
    /// attempt, in milliseconds since the Unix epoch; a copy with a later time replaces an earlier
    /// one.
    #[must_use]
    pub fn copy(mut self, number: u32, at_unix_ms: u64) -> PutOptions {
        self.copy = Some((number, at_unix_ms));
        self
    }

    /// Sets the causal context from an earlier read ([`Got::context`](crate::Got::context)). The
    /// write replaces the versions that read returned. Without a context, a write to a `causal`
    /// keyspace is blind and adds a sibling. In an `lww` keyspace, a context makes the write newer
    /// than the value read, regardless of clock skew.
    #[must_use]
    pub fn context(mut self, context: impl Into<Bytes>) -> PutOptions {
        self.context = context.into();
        self
    }

    /// Sets the timeout of this call, including retries.
    #[must_use]
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> PutOptions {
        self.timeout = timeout.into();
        self
    }
}

impl DeleteOptions {
    /// Uses the keyspace's consistency settings and the client's timeout.
    #[must_use]
    pub fn new() -> DeleteOptions {
        DeleteOptions::default()
    }

    /// Sets the causal context from an earlier read ([`Got::context`](crate::Got::context)). The
    /// versions that read returned are deleted. Without a context, a key in a `causal` keyspace is
    /// read first.
    #[must_use]
    pub fn context(mut self, context: impl Into<Bytes>) -> DeleteOptions {
        self.context = context.into();
        self
    }

    /// Sets the write consistency level (W): the number of replicas that must store the tombstone
    /// durably.
    #[must_use]
    pub fn level(mut self, level: impl Into<Option<Level>>) -> DeleteOptions {
        self.level = level.into();
        self
    }

    /// Selects a sloppy or strict quorum, also for the preceding read if there is one. The default
    /// is the keyspace's setting.
    #[must_use]
    pub fn consistency(mut self, consistency: impl Into<Option<Consistency>>) -> DeleteOptions {
        self.consistency = consistency.into();
        self
    }

    /// Sets the timeout of this call, including retries.
    #[must_use]
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> DeleteOptions {
        self.timeout = timeout.into();
        self
    }
}

impl ScanOptions {
    /// Scans the whole keyspace from the start, at the keyspace's read consistency level.
    #[must_use]
    pub fn new() -> ScanOptions {
        ScanOptions::default()
    }

    /// Restricts the scan to keys with this prefix.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> ScanOptions {
        self.prefix = prefix.into();
        self
    }

    /// Resumes from the cursor of an earlier scan; see [`Scan::cursor`](crate::Scan::cursor).
    #[must_use]
    pub fn from(mut self, cursor: impl Into<Option<Cursor>>) -> ScanOptions {
        self.from = cursor.into();
        self
    }

    /// Limits the total number of keys.
    #[must_use]
    pub fn limit(mut self, limit: impl Into<Option<u64>>) -> ScanOptions {
        self.limit = limit.into();
        self
    }

    /// Omits the values.
    #[must_use]
    pub fn keys_only(mut self) -> ScanOptions {
        self.keys_only = true;
        self
    }

    /// Returns a collection with pages as its [`Root`](crate::Root). Without this, one above 1 MiB
    /// fails the scan. A cursor must name the keyspace's placement.
    #[must_use]
    pub fn roots(mut self) -> ScanOptions {
        self.roots = true;
        self
    }

    /// Reads the [pages](crate::Root::page_prefix) in the cursor's partition instead of keys, and
    /// ends with that partition. Some of them may have no root.
    #[must_use]
    pub fn pages(mut self) -> ScanOptions {
        self.pages = true;
        self
    }

    /// Like [`pages`](Self::pages), but also works with placement `range`, where it reads the
    /// partition that owns `key`.
    #[must_use]
    pub fn pages_of(mut self, key: impl Into<Bytes>) -> ScanOptions {
        self.pages_of = Some(key.into());
        self.pages()
    }

    /// Sets the read consistency level (R) for each partition.
    #[must_use]
    pub fn level(mut self, level: impl Into<Option<Level>>) -> ScanOptions {
        self.level = level.into();
        self
    }

    /// Sets the timeout of each page, including retries.
    #[must_use]
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> ScanOptions {
        self.timeout = timeout.into();
        self
    }
}
