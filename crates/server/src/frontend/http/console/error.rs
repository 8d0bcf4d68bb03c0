//! The errors of the console's API, as HTTP statuses and JSON.

use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use kvorum_frontend::{Refusal, RefusalKind};
use kvorum_node::{FailureKind, RequestError};
use serde_json::{Value, json};

use super::{json_response, to_bytes};
use crate::api::admin::AdminError;

#[derive(Debug)]
pub(super) struct ApiError {
    pub(super) kind: ErrorKind,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    Invalid,
    Unauthenticated,
    Protected,
    TlsRequired,
    PermissionDenied,
    NotFound,
    Changed,
    WrongHost,
    Overloaded,
    Unavailable,
    Internal,
}

impl ErrorKind {
    fn name_and_status(self) -> (&'static str, StatusCode) {
        match self {
            Self::Invalid => ("invalid", StatusCode::BAD_REQUEST),
            Self::Unauthenticated => ("unauthenticated", StatusCode::UNAUTHORIZED),
            Self::Protected => ("protected", StatusCode::UNAUTHORIZED),
            Self::TlsRequired => ("tls_required", StatusCode::UNAUTHORIZED),
            Self::PermissionDenied => ("permission_denied", StatusCode::FORBIDDEN),
            Self::NotFound => ("not_found", StatusCode::NOT_FOUND),
            Self::Changed => ("changed", StatusCode::CONFLICT),
            Self::WrongHost => ("wrong_host", StatusCode::MISDIRECTED_REQUEST),
            Self::Overloaded => ("overloaded", StatusCode::TOO_MANY_REQUESTS),
            Self::Unavailable => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
            Self::Internal => ("internal", StatusCode::INTERNAL_SERVER_ERROR),
        }
    }
}

impl ApiError {
    pub(super) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(super) fn stopping() -> Self {
        Self::new(ErrorKind::Unavailable, "the node is stopping")
    }

    pub(super) fn to_json(&self) -> Value {
        json!({ "kind": self.kind.name_and_status().0, "message": self.message })
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (_, status) = self.kind.name_and_status();
        let mut response = json_response(to_bytes(&json!({ "error": self.to_json() })));
        *response.status_mut() = status;
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<Refusal> for ApiError {
    fn from(Refusal { kind, message }: Refusal) -> Self {
        let kind = match kind {
            RefusalKind::Unauthenticated => ErrorKind::Unauthenticated,
            RefusalKind::Protected => ErrorKind::Protected,
            RefusalKind::PermissionDenied => ErrorKind::PermissionDenied,
            RefusalKind::NotReady => ErrorKind::Unavailable,
            RefusalKind::RateLimited { .. } => ErrorKind::Overloaded,
        };
        Self { kind, message }
    }
}

impl From<RequestError> for ApiError {
    fn from(RequestError { kind, message, .. }: RequestError) -> Self {
        let kind = match kind {
            FailureKind::Invalid | FailureKind::Precondition => ErrorKind::Invalid,
            FailureKind::Overloaded => ErrorKind::Overloaded,
            FailureKind::Rejected
            | FailureKind::TimedOut
            | FailureKind::Indeterminate
            | FailureKind::DataLoss => ErrorKind::Unavailable,
        };
        Self { kind, message }
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(failure) => failure.into(),
            AdminError::Refused(refusal) => refusal.into(),
            AdminError::Change(error) => Self::invalid(error.message),
            AdminError::Internal(message) => Self::new(ErrorKind::Internal, message),
        }
    }
}
