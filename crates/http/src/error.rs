//! Errors: their codes, their statuses, and whether a write may have been applied.

use http::StatusCode;
use http::header::{ACCEPT_ENCODING, ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use kvorum_frontend::watch::WatchError;
use kvorum_frontend::{Refusal, RefusalKind};
use kvorum_node::{Cause, FailureKind, RequestError};
use kvorum_wire::OUTCOME_HEADER;
use serde_json::{Value, json};

use crate::response::Answer;

/// A message may quote the request, which can be large.
const MAX_MESSAGE_BYTES: usize = 2 << 10;

/// A class of errors that a client can act on.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Code {
    pub(crate) status: u16,
    pub(crate) name: &'static str,
    pub(crate) meaning: &'static str,
}

impl Code {
    pub(crate) const INVALID: Code =
        Code::new(400, "invalid", "the request is malformed, or names no keyspace that exists");
    pub(crate) const UNAUTHENTICATED: Code =
        Code::new(401, "unauthenticated", "TLS or a valid token is missing");
    pub(crate) const FORBIDDEN: Code =
        Code::new(403, "forbidden", "a right is missing, or another site has sent the request");
    pub(crate) const NOT_FOUND: Code = Code::new(404, "not_found", "the key does not exist");
    pub(crate) const NO_ROUTE: Code = Code::new(404, "no_route", "the API has no such path");
    pub(crate) const WRONG_METHOD: Code =
        Code::new(405, "wrong_method", "the path has other methods");
    pub(crate) const INCOMPLETE: Code =
        Code::new(408, "incomplete", "the body did not arrive in time");
    pub(crate) const CONFLICT: Code =
        Code::new(409, "conflict", "the value or the kind of keyspace does not allow it");
    pub(crate) const CURSOR_EXPIRED: Code =
        Code::new(410, "cursor_expired", "the changes after the cursor are gone");
    pub(crate) const CONDITION_FAILED: Code =
        Code::new(412, "condition_failed", "the key has another version");
    pub(crate) const TOO_LARGE: Code = Code::new(413, "too_large", "the body exceeds its limit");
    pub(crate) const CONTENT_ENCODED: Code =
        Code::new(415, "content_encoded", "the body has a Content-Encoding");
    pub(crate) const RATE_LIMITED: Code =
        Code::new(429, "rate_limited", "the user has used up a rate limit");
    pub(crate) const TOO_MANY_HEADERS: Code =
        Code::new(431, "too_many_headers", "the request has more than 100 headers");
    pub(crate) const DATA_LOSS: Code = Code::new(500, "data_loss", "a replica found corrupt data");
    pub(crate) const TRANSFER_ENCODED: Code =
        Code::new(501, "transfer_encoded", "the body has a Transfer-Encoding other than chunked");
    pub(crate) const OVERLOADED: Code = Code::new(503, "overloaded", "the node is too busy");
    pub(crate) const UNAVAILABLE: Code =
        Code::new(503, "unavailable", "too few replicas responded in time");
    pub(crate) const INDETERMINATE: Code =
        Code::new(504, "indeterminate", "the write may or may not have been applied");
    pub(crate) const DISK_FULL: Code = Code::new(507, "disk_full", "a node lacks disk space");
    pub(crate) const KEYSPACE_FULL: Code =
        Code::new(507, "keyspace_full", "the keyspace has reached its max-size");

    const fn new(status: u16, name: &'static str, meaning: &'static str) -> Self {
        Self { status, name, meaning }
    }
}

#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) code: &'static Code,
    message: String,
    advice: Advice,
}

/// What a header of the response tells the client to do.
#[derive(Debug)]
enum Advice {
    None,
    RetryAfter { seconds: u32 },
    Authenticate,
    SendUnencoded,
    UseMethods(String),
}

impl ApiError {
    pub(crate) fn new(code: &'static Code, message: impl Into<String>) -> Self {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        let advice = match *code {
            Code::OVERLOADED | Code::UNAVAILABLE => Advice::RetryAfter { seconds: 1 },
            Code::UNAUTHENTICATED => Advice::Authenticate,
            Code::CONTENT_ENCODED => Advice::SendUnencoded,
            _ => Advice::None,
        };
        Self { code, message, advice }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(&Code::INVALID, message)
    }

    pub(crate) fn wrong_method(allowed: String) -> Self {
        let error = Self::new(&Code::WRONG_METHOD, format!("this path takes only {allowed}"));
        Self { advice: Advice::UseMethods(allowed), ..error }
    }

    /// If the failure may pass: the seconds to wait before the next attempt.
    pub(crate) fn retry_after(&self) -> Option<u32> {
        if let Advice::RetryAfter { seconds } = self.advice { Some(seconds) } else { None }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({"error": self.message, "code": self.code.name, "outcome": self.outcome()})
    }

    fn outcome(&self) -> &'static str {
        if *self.code == Code::INDETERMINATE { "indeterminate" } else { "rejected" }
    }
}

impl From<ApiError> for Answer {
    fn from(error: ApiError) -> Self {
        let status = StatusCode::from_u16(error.code.status).expect("each code has a valid status");
        let answer = Answer::json(status, &error.to_json()).header(OUTCOME_HEADER, error.outcome());
        match error.advice {
            Advice::None => answer,
            Advice::RetryAfter { seconds } => answer.header(RETRY_AFTER, seconds),
            Advice::Authenticate => answer.header(WWW_AUTHENTICATE, "Bearer"),
            Advice::SendUnencoded => answer.header(ACCEPT_ENCODING, "identity"),
            Advice::UseMethods(allowed) => answer.header(ALLOW, allowed),
        }
    }
}

impl From<Refusal> for ApiError {
    fn from(Refusal { kind, message }: Refusal) -> Self {
        match kind {
            RefusalKind::Unauthenticated | RefusalKind::Protected => {
                Self::new(&Code::UNAUTHENTICATED, message)
            }
            RefusalKind::PermissionDenied => Self::new(&Code::FORBIDDEN, message),
            RefusalKind::NotReady => Self::new(&Code::UNAVAILABLE, message),
            RefusalKind::RateLimited { retry_after_ms } => Self {
                advice: Advice::RetryAfter { seconds: retry_after_ms.div_ceil(1000) },
                ..Self::new(&Code::RATE_LIMITED, message)
            },
        }
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let code = match error.kind {
            FailureKind::Invalid => &Code::INVALID,
            FailureKind::Precondition => &Code::CONFLICT,
            FailureKind::Rejected if error.cause == Some(Cause::DiskFull) => &Code::DISK_FULL,
            FailureKind::Rejected | FailureKind::TimedOut => &Code::UNAVAILABLE,
            FailureKind::Overloaded if error.cause == Some(Cause::KeyspaceFull) => {
                &Code::KEYSPACE_FULL
            }
            FailureKind::Overloaded => &Code::OVERLOADED,
            FailureKind::Indeterminate => &Code::INDETERMINATE,
            FailureKind::DataLoss => &Code::DATA_LOSS,
        };
        Self::new(code, error.message)
    }
}

impl From<WatchError> for ApiError {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Expired => Self::new(&Code::CURSOR_EXPIRED, WatchError::EXPIRED),
            WatchError::Refused(refusal) => refusal.into(),
            WatchError::Failed(error) => error.into(),
        }
    }
}
