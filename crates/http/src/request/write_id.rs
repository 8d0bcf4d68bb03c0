//! The id that makes a write take effect at most once, however often and wherever it is sent.
//!
//! A client cannot make one up. Nodes forget old ids, so they must be able to tell an id that they
//! have never seen from one that they have forgotten. An id therefore says when it was issued: by
//! its anchor for strong keyspaces, and by the issuing process and its clock for the others.

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Buf as _;
use kvorum_cluster::millis;
use kvorum_frontend::{Host, random};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{Attempt, Issue};
use kvorum_record::ActorId;

use crate::error::{ApiError, Code};

/// The text has five numbers and their checksum.
const FIELDS: usize = 6;
pub(crate) const REMEDY: &str = "no node has issued this id, so none could tell a new write from a \
    forgotten one; get an id from POST /v1/id, and send it with every attempt";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteId {
    number: u64,
    pub(crate) anchor: ClientAnchor,
    process: ActorId,
    /// On the monotonic clock of `process`.
    issued_ms: u64,
}

impl WriteId {
    pub(crate) fn issue(host: &dyn Host) -> Result<Self, ApiError> {
        let now = host.now();
        let Some(anchor) = host.with_view(|view| ClientAnchor::issue(view, now.unix_ms)) else {
            let why = "this node is not ready; see `kvctl status`";
            return Err(ApiError::new(&Code::UNAVAILABLE, why));
        };
        let process = host.facts().process;
        Ok(Self { number: random(), anchor, process, issued_ms: millis(now.elapsed) })
    }

    /// Ties the id to the content of a write. Another write with the same id would otherwise be
    /// acknowledged without being applied.
    pub(crate) fn for_content(self, parts: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.number.to_be_bytes());
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
        Self { number: hasher.finalize().as_bytes().as_slice().get_u64(), ..self }
    }

    /// The attempt of a request's operation with this index.
    pub(crate) fn attempt(self, index: usize, host: &dyn Host) -> Attempt {
        // Clients and proxies repeat a request unchanged, so any request may be a retry. A retry
        // runs only where a node can prove that no other attempt has run, or will: by the anchor in
        // a strong keyspace, and elsewhere by `origin`. Neither proof uses the age.
        let age_ms = millis(host.elapsed()).saturating_sub(self.issued_ms);
        Attempt {
            id: self.number.wrapping_add(index as u64),
            retried_after_ms: Some(age_ms),
            first_asked: None,
        }
    }

    pub(crate) fn origin(self) -> Issue {
        Issue { process: self.process, at_ms: self.issued_ms }
    }
}

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields =
            [self.number, self.anchor.epoch, self.anchor.version, self.process.0, self.issued_ms];
        let mut bytes = fields.map(u64::to_be_bytes).concat();
        bytes.extend(&blake3::hash(&bytes).as_bytes()[..size_of::<u64>()]);
        f.write_str(&BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for WriteId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_matches('"');
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        if bytes.len() != FIELDS * size_of::<u64>() {
            return Err(REMEDY);
        }
        let mut fields = bytes.as_slice();
        let id = Self {
            number: fields.get_u64(),
            anchor: ClientAnchor { epoch: fields.get_u64(), version: fields.get_u64() },
            process: ActorId(fields.get_u64()),
            issued_ms: fields.get_u64(),
        };
        // A hash in hexadecimal has the same length, and must not pass for an old id.
        if id.to_string() == text { Ok(id) } else { Err(REMEDY) }
    }
}
