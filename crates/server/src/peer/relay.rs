//! Passes a client's call to the member that it is meant for. Such calls are rare and some last for
//! hours, so each has a connection of its own.

use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::http::{Request, Response};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use kvorum_cluster::{View, ViewMember};
use kvorum_gossip::State;
use kvorum_record::ShardIndex;
use kvorum_wire::MEMBER_HEADER;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::host::descriptors;
use crate::peer::credentials::PeerCredentials;
use crate::peer::dial::{self, DialError};
use crate::peer::lane::Introduction;

/// Precedes the path of a relayed call on the peer port. Without it, the call is that of a client
/// which has chosen the wrong port.
pub(crate) const PATH_PREFIX: &str = "/relayed";
/// The first peer protocol in which every member takes relayed calls.
const RELAY_PROTOCOL: u32 = 16;
/// Relayed calls may take this part of the open-file limit, clamped to `CALLS`.
const DESCRIPTORS_DIVISOR: u64 = 16;
const CALLS: RangeInclusive<u64> = 4..=256;

pub(crate) struct RelayClient {
    credentials: PeerCredentials,
    protocols: RangeInclusive<u32>,
    calls: Arc<Semaphore>,
}

impl RelayClient {
    pub(crate) fn new(credentials: PeerCredentials, protocols: RangeInclusive<u32>) -> Self {
        let calls =
            (descriptors::limit() / DESCRIPTORS_DIVISOR).clamp(*CALLS.start(), *CALLS.end());
        Self { credentials, protocols, calls: Arc::new(Semaphore::new(calls as usize)) }
    }

    /// Sends `request` to the member `name`, and returns its response. Dropping the response ends
    /// the call.
    pub(crate) async fn send(
        &self,
        view: &View,
        name: &str,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        if view.protocol() < RELAY_PROTOCOL {
            return Err(Status::failed_precondition(format!(
                "this node is not {name}, and relays no calls until the cluster's upgrade has \
                 finished; connect to {name} itself"
            )));
        }
        let member = running_member(view, name)?;
        let permit = Arc::clone(&self.calls).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted("this node relays too many calls; retry when some end")
        })?;
        let failed = |why: &str| Status::unavailable(format!("cannot relay to {name}: {why}"));
        let (_, channel) = match dial::channel(&member.peer, self.credentials.trust()).await {
            Ok(connection) => connection,
            Err(DialError::Unreachable(why)) => return Err(failed(&why)),
            Err(DialError::Failed(status)) => return Err(failed(status.message())),
        };

        let me = Introduction {
            protocols: self.protocols.clone(),
            cluster: view.cluster,
            node: view.me,
            shard: ShardIndex(0),
        };
        request.headers_mut().extend(me.metadata().into_headers());
        let response = channel.oneshot(request).await;
        let response = response.map_err(|error| failed(&dial::describe(&error)))?;
        // Without the header, the peer has refused this node, which is not the client's fault.
        if !response.headers().contains_key(MEMBER_HEADER) {
            let status = Status::from_header_map(response.headers());
            return Err(failed(status.as_ref().map_or("it has sent no status", Status::message)));
        }
        Ok(response.map(|body| {
            Body::new(body.map_frame::<_, Bytes>(move |frame| {
                let _lives_with_the_call = &permit;
                frame
            }))
        }))
    }
}

/// Gossip also remembers the earlier identities of a node that was rebuilt under the same name.
fn running_member<'a>(view: &'a View, name: &str) -> Result<&'a ViewMember, Status> {
    view.members
        .values()
        .filter(|member| *member.name == *name && &*member.peer != "?")
        .filter(|member| !matches!(member.state, State::Down | State::Left))
        .max_by_key(|member| member.state == State::Up)
        .ok_or_else(|| Status::unavailable(format!("no member named {name} is running")))
}
