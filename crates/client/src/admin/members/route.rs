//! Finds a way to one member: its advertised address, or else an endpoint that relays the calls.
//! Behind a port-forward, a tunnel or a load balancer, only the endpoints can be reached.

use core::pin::pin;
use core::time::Duration;
use std::sync::Arc;

use futures_util::future::{Either, select};
use kvorum_wire::v1::security_client::SecurityClient;
use kvorum_wire::{MEMBER_HEADER, v1};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, Status};

use crate::admin::calls;
use crate::routing::node::Node;
use crate::transport::channel::Channel;
use crate::{Attempt, Cause, Client, Error};

/// How long the advertised address is tried alone. A firewall may drop the attempt silently.
const HEAD_START: Duration = Duration::from_millis(250);

/// A member, and the client whose endpoints may relay to it.
pub(crate) struct MemberRoute {
    client: Client,
    pub(crate) name: String,
    /// As in [`Member::client`](crate::Member::client).
    pub(crate) address: String,
}

/// The node that was dialled, and a connection whose calls the member serves.
type Link = (Arc<Node>, Channel);

impl MemberRoute {
    pub(crate) fn new(client: &Client, name: &str, address: &str) -> Self {
        Self { client: client.clone(), name: name.to_owned(), address: address.to_owned() }
    }

    /// Connects by the first way that works. If none does, the error is that of the advertised
    /// address, unless the member has refused the user.
    pub(crate) async fn connect(&self, deadline: Instant) -> Result<Link, Error> {
        let mut direct = pin!(self.connect_directly(deadline));
        let mut relayed = pin!(self.connect_through_endpoints(deadline));
        let first = match timeout(HEAD_START, direct.as_mut()).await {
            Ok(result) => Either::Left(result),
            Err(_) => match select(direct.as_mut(), relayed.as_mut()).await {
                Either::Left((result, _)) => Either::Left(result),
                Either::Right((result, _)) => Either::Right(result),
            },
        };
        match first {
            Either::Left(Ok(link)) | Either::Right(Ok(link)) => Ok(link),
            Either::Left(Err(error)) => relayed.await.map_err(|denial| denial.unwrap_or(error)),
            Either::Right(Err(denial)) => direct.await.map_err(|error| denial.unwrap_or(error)),
        }
    }

    async fn connect_directly(&self, deadline: Instant) -> Result<Link, Error> {
        let wait = deadline.saturating_duration_since(Instant::now());
        let node = self.advertised_node()?;
        let channel = calls::channel(&node, deadline).await?.for_member(&self.name);
        // The address may lead to another cluster from here, which shows only in a response.
        match timeout_at(deadline, probe(channel.clone())).await {
            Ok(Ok(_)) => Ok((node, channel)),
            // The call itself explains what the server lacks.
            Ok(Err(status)) if status.code() == Code::Unimplemented => Ok((node, channel)),
            Ok(Err(status)) => Err(calls::refused(node.address(), status)),
            Err(_) => Err(calls::no_response(&node, wait)),
        }
    }

    /// Tries the endpoints in turn. Returns an error only if the user was refused.
    async fn connect_through_endpoints(&self, deadline: Instant) -> Result<Link, Option<Error>> {
        let mut endpoints = self.client.core().routes.endpoints().to_vec();
        endpoints.retain(|node| node.address() != self.address);
        for (index, node) in endpoints.iter().enumerate() {
            let has_next = index + 1 < endpoints.len();
            let now = Instant::now();
            let by = if has_next { now + deadline.duration_since(now) / 2 } else { deadline };
            let Ok(channel) = calls::candidate_channel(node, by, has_next).await else { continue };
            let channel = channel.for_member(&self.name);
            match timeout_at(by, probe(channel.clone())).await {
                Ok(Ok(Responder::Member)) => return Ok((Arc::clone(node), channel)),
                Ok(Err(status)) => {
                    let error = calls::refused(node.address(), status);
                    if error.is_denied() {
                        return Err(Some(error));
                    }
                }
                // An older endpoint would run the call itself, and compact the wrong node.
                Ok(Ok(Responder::OlderNode)) | Err(_) => {}
            }
        }
        Err(None)
    }

    /// A node that has not heard from the member since starting reports `?` or nothing as its
    /// address.
    fn advertised_node(&self) -> Result<Arc<Node>, Error> {
        if !matches!(self.address.as_str(), "" | "?") {
            return self.client.core().routes.node(&self.address);
        }
        let cause: Cause = Arc::new(std::io::Error::other("its address is unknown until it is up"));
        let attempt = Attempt { endpoint: self.name.clone(), cause: cause.clone() };
        Err(Error::Connect { attempts: vec![attempt], source: cause })
    }
}

enum Responder {
    Member,
    /// A node that ignores [`MEMBER_HEADER`]. It may be any member.
    OlderNode,
}

/// Finds out who serves the calls on `channel`, with one that changes nothing.
async fn probe(channel: Channel) -> Result<Responder, Status> {
    let response = SecurityClient::new(channel).who_am_i(v1::WhoAmIRequest {}).await?;
    if response.metadata().get_bin(MEMBER_HEADER).is_some() {
        Ok(Responder::Member)
    } else {
        Ok(Responder::OlderNode)
    }
}
