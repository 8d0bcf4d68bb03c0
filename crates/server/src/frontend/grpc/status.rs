//! Converts errors to gRPC statuses. The metadata `kvorum-outcome` indicates whether the request
//! may have been applied.

use std::time::Duration;

use kvorum_control::{ChangeError, ChangeErrorKind};
use kvorum_frontend::Refusal;
use kvorum_frontend::watch::WatchError;
use kvorum_node::RequestError;
use kvorum_wire::RETRY_AFTER_HEADER;
use kvorum_wire::v1;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::convert::failure_to_wire;
use crate::api::admin::AdminError;
use crate::codec::client::error_to_wire;
use crate::codec::error_text;

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(failure) => of_failure(failure),
            AdminError::Refused(refusal) => of_refusal(refusal),
            AdminError::Change(error) => of_change(error),
            AdminError::Internal(message) => Self::internal(message),
        }
    }
}

pub(super) fn of_refusal(refusal: Refusal) -> Status {
    let kind = refusal.kind;
    of_error(failure_to_wire(refusal.into(), Some(kind)))
}

pub(super) fn of_watch(error: WatchError) -> Status {
    match error {
        WatchError::Expired => Status::out_of_range(WatchError::EXPIRED),
        WatchError::Refused(refusal) => of_refusal(refusal),
        WatchError::Failed(failure) => of_failure(failure),
    }
}

pub(super) fn of_failure(failure: RequestError) -> Status {
    of_error(error_to_wire(failure))
}

pub(super) fn of_error(error: v1::Error) -> Status {
    use v1::error::{Denial, Kind};
    let kind = error.kind();
    let (mut status, outcome) = match kind {
        Kind::Invalid => {
            let code = match error.denial() {
                Denial::Unauthenticated => Code::Unauthenticated,
                Denial::PermissionDenied => Code::PermissionDenied,
                Denial::Unspecified => Code::InvalidArgument,
            };
            (Status::new(code, error.message), "rejected")
        }
        Kind::Rejected => (Status::unavailable(format!("rejected: {}", error.message)), "rejected"),
        Kind::Overloaded => (Status::resource_exhausted(error.message), "rejected"),
        Kind::TimedOut => (Status::deadline_exceeded(error.message), "rejected"),
        Kind::DataLoss => (Status::data_loss(error.message), "rejected"),
        Kind::Precondition => (Status::failed_precondition(error.message), "rejected"),
        Kind::Indeterminate | Kind::Unspecified => {
            (Status::unknown(error.message), "indeterminate")
        }
    };
    status.metadata_mut().insert("kvorum-outcome", MetadataValue::from_static(outcome));
    if error.retry_after_ms > 0 {
        status.metadata_mut().insert(RETRY_AFTER_HEADER, error.retry_after_ms.into());
    }
    status
}

/// The wait time of a request that a rate limit has refused.
pub(super) fn retry_after(status: &Status) -> Option<Duration> {
    let millis = status.metadata().get(RETRY_AFTER_HEADER)?.to_str().ok()?;
    millis.parse().ok().map(Duration::from_millis)
}

fn of_change(error: ChangeError) -> Status {
    let ChangeError { kind, message } = error;
    let message = error_text::bounded(message);
    let (mut status, outcome) = match kind {
        ChangeErrorKind::Invalid => (Status::invalid_argument(message), "rejected"),
        ChangeErrorKind::Exists => (Status::already_exists(message), "rejected"),
        ChangeErrorKind::Missing => (Status::not_found(message), "rejected"),
        ChangeErrorKind::Refused => (Status::failed_precondition(message), "rejected"),
        ChangeErrorKind::Rejected => (Status::unavailable(message), "rejected"),
        ChangeErrorKind::Indeterminate => (Status::unknown(message), "indeterminate"),
    };
    status.metadata_mut().insert("kvorum-outcome", MetadataValue::from_static(outcome));
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_error_reports_its_outcome() {
        for (kind, code, outcome) in [
            (ChangeErrorKind::Invalid, Code::InvalidArgument, "rejected"),
            (ChangeErrorKind::Exists, Code::AlreadyExists, "rejected"),
            (ChangeErrorKind::Missing, Code::NotFound, "rejected"),
            (ChangeErrorKind::Refused, Code::FailedPrecondition, "rejected"),
            (ChangeErrorKind::Rejected, Code::Unavailable, "rejected"),
            (ChangeErrorKind::Indeterminate, Code::Unknown, "indeterminate"),
        ] {
            let status = of_change(ChangeError { kind, message: "because".to_owned() });
            assert_eq!((status.code(), status.message()), (code, "because"));
            assert_eq!(status.metadata().get("kvorum-outcome").unwrap(), outcome);
        }
    }
}
