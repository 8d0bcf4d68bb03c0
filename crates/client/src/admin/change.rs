//! Submits a metadata change: tries the nodes in turn until one accepts it. After that, only the
//! accepting node knows the outcome.

use core::time::Duration;

use tokio::time::{Instant, timeout_at};
use tonic::{Code, Response, Status};

use crate::admin::calls;
use crate::convert::timeout_ms;
use crate::error::Error;
use crate::error::without_outcome;
use crate::retry::failures::{Failures, turned_away};
use crate::retry::perform::silence;
use crate::routing::node::Node;
use crate::routing::route::{Routes, Target};
use crate::transport::channel::Channel;
use crate::transport::identity::is_wrong_cluster;
use crate::transport::socket::{RedisPort, TlsFailure};

/// Extra time to wait for a response beyond the request's own timeout.
const GRACE: Duration = Duration::from_millis(250);

/// Submits a change within `timeout`. Tries another node only if the change was definitely not
/// applied.
pub(crate) async fn change<C, T>(
    routes: &Routes,
    timeout: Duration,
    open: fn(Channel) -> C,
    call: impl AsyncFn(C, u32) -> Result<Response<T>, Status>,
) -> Result<T, Error> {
    let deadline = Instant::now() + timeout;
    let mut failures = Failures::default();
    let mut candidates = routes.candidates(Target::Anything);
    while let Some(node) = candidates.next() {
        let now = Instant::now();
        let left = deadline.saturating_duration_since(now);
        if left.is_zero() {
            break;
        }
        let wait = if candidates.has_next() { left / 2 } else { left };
        let client = match calls::candidate_channel(&node, now + wait, candidates.has_next()).await
        {
            Ok(channel) => open(channel),
            Err(error) => {
                failures.add(error);
                continue;
            }
        };
        let left = deadline.saturating_duration_since(Instant::now());
        match timeout_at(deadline + GRACE, call(client, timeout_ms(left))).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status))
                if is_wrong_cluster(&status)
                    || TlsFailure::caused(&status)
                    || RedisPort::caused(&status) =>
            {
                failures.add(calls::refused(node.address(), status));
            }
            Ok(Err(status)) => match refused(&node, &status) {
                rejected @ Error::Rejected { .. } => failures.add(rejected),
                error => return Err(error),
            },
            Err(_) => {
                node.avoid();
                let message = silence(&node, timeout);
                return Err(Error::Indeterminate { endpoint: node.address().into(), message });
            }
        }
    }
    Err(failures.into_error())
}

/// Converts the status of a failed change to an error.
fn refused(node: &Node, status: &Status) -> Error {
    if let Some(error) = turned_away(node.address(), status) {
        return error;
    }
    let endpoint = node.address().to_owned();
    let message = without_outcome(status.message().to_owned());
    let outcome =
        status.metadata().get("kvorum-outcome").is_some_and(|outcome| outcome == "rejected");
    match status.code() {
        Code::NotFound => Error::NotFound { endpoint, message },
        Code::InvalidArgument | Code::FailedPrecondition | Code::AlreadyExists => {
            Error::Invalid { endpoint, message }
        }
        Code::ResourceExhausted => Error::Overloaded { endpoint, message },
        Code::Unavailable if outcome => Error::Rejected { endpoint, message },
        Code::Unimplemented => calls::unknown_call(endpoint, status),
        // The node reported an unknown outcome, or the connection failed mid-request.
        _ => Error::Indeterminate { endpoint, message },
    }
}
