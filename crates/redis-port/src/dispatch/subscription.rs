//! `SUBSCRIBE` and its like, and the commands that a subscriber may send.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::Right;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Attribute, Command, Error};
use kvorum_redis_leader::messages::Kind;
use kvorum_redis_leader::{Database, Resolved};

use super::{Dispatcher, Local, Step};
use crate::channels::topics::{Claim, NEW_PRIMARY};
use crate::channels::{Queue, Subscriptions};
use crate::db::target_of;
use crate::fault::refusal_error;
use crate::keyless::pubsub::await_in_force;
use crate::settings::RedisPort;

pub(super) fn is_subscription(command: &Command) -> bool {
    command.has(Attribute::Subscribes) || command.has(Attribute::Unsubscribes)
}

impl Dispatcher {
    /// The connection's messages, once it can get any.
    pub(crate) fn messages(&self) -> Option<&Arc<Queue>> {
        self.client.queue()
    }

    /// Has a task woken at that moment, which another connection may bring about.
    pub(crate) fn await_messages(&self, task: &std::task::Waker) {
        self.client.await_queue(task);
    }

    pub(crate) fn unsubscribe_all(&mut self) {
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.clear();
        }
    }

    /// Whether replies could be confused with messages, which restricts the commands.
    pub(super) fn is_subscriber(&self) -> bool {
        self.protocol == Protocol::Resp2
            && self.subscriptions.as_ref().is_some_and(|all| !all.is_empty())
    }

    /// Refuses the commands that a subscriber may not send.
    pub(super) fn check_subscription(&self, command: &Command) -> Result<(), Error> {
        let name = command.name();
        if !self.is_subscriber()
            || command.has(Attribute::AllowedForSubscriber)
            || is_subscription(command)
        {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        )))
    }

    /// Applies a new login or protocol to later messages.
    pub(super) fn update_subscriber(&self) {
        if let Some(subscriptions) = &self.subscriptions {
            let access = self.login.as_ref().and_then(|_| self.principal().rights().ok());
            subscriptions.set_client(access, self.protocol);
        }
    }

    pub(super) fn change_subscriptions(
        &mut self,
        command: &'static Command,
        args: Vec<Bytes>,
    ) -> Result<Step, Error> {
        let name = command.name();
        let adds = command.has(Attribute::Subscribes);
        let access = self.principal().rights().map_err(|refusal| refusal_error(&refusal))?;
        let is_sentinel = self.client.port == RedisPort::Sentinel;
        let channels = Arc::clone(if is_sentinel {
            &self.server.discovery.events
        } else {
            &self.server.shared.leading.channels
        });
        let kind = Kind::named_by(command);
        // The claims of an earlier attempt and of this one last until the subscription begins.
        let mut claims = Vec::from_iter(self.claim.take());
        if adds && !is_sentinel && args[1..] != [NEW_PRIMARY] {
            if !Database::all().any(|database| access.may_read(database.keyspace())) {
                self.principal()
                    .authorize(target_of(Database::new(self.database)), Right::Read)
                    .map_err(|refusal| refusal_error(&refusal))?;
            }
            let claim = Arc::new(Claim::new(&channels, kind, &args[1..]));
            if channels.unknown_since().is_some() || !claim.missing.is_empty() {
                self.claim = Some(Arc::clone(&claim));
                let host = Arc::clone(&self.server.host);
                return Ok(Step::Local(Local::Later(Box::pin(async move {
                    match await_in_force(&*host, &channels, &claim).await {
                        Ok(()) => Local::Command(Resolved { command, args }),
                        Err(error) => Local::Reply(error.into()),
                    }
                }))));
            }
            claims.push(claim);
        }
        let subscriptions = self.subscriptions.get_or_insert_with(|| {
            Box::new(Subscriptions::new(channels, self.client.open_queue(), self.client.port))
        });
        subscriptions.set_client(Some(access), self.protocol);
        if adds {
            subscriptions.add(name, kind, &args[1..])?;
        } else {
            subscriptions.remove(name, kind, &args[1..]);
        }
        self.client.set_subscriptions(subscriptions.counts());
        Ok(Step::Local(Local::Confirmed))
    }
}
