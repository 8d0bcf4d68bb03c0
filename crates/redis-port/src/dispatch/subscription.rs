//! `SUBSCRIBE` and its like, and the commands that a subscriber may send.

use std::sync::Arc;

use kvorum_redis::resp::Protocol;
use kvorum_redis::{Command, Error};

use super::{Dispatcher, Local, Step};
use crate::api::database::Database;
use crate::api::{Right, ServerAccess};
use crate::config::RedisPort;
use crate::frontend::redis::channels::format::Kind;
use crate::frontend::redis::channels::topics::{Claim, NEW_PRIMARY};
use crate::frontend::redis::channels::{Queue, Subscriptions};
use crate::frontend::redis::store::{Args, await_in_force, refusal_error};

pub(super) fn is_subscription(command: &Command) -> bool {
    command.name().ends_with("subscribe")
}

impl Dispatcher {
    /// The connection's messages, once it has used a subscription.
    pub(in crate::frontend::redis) fn messages(&self) -> Option<&Arc<Queue>> {
        self.subscriptions.as_ref().map(|subscriptions| &subscriptions.queue)
    }

    pub(in crate::frontend::redis) fn unsubscribe_all(&mut self) {
        self.subscriptions.iter_mut().for_each(|subscriptions| subscriptions.clear());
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
            || matches!(name, "ping" | "quit" | "reset")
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
            let access = self.login.as_ref().and_then(|_| ServerAccess::of(self.principal()).ok());
            subscriptions.set_client(access, self.protocol);
        }
    }

    pub(super) fn change_subscriptions(
        &mut self,
        command: &'static Command,
        args: Args,
    ) -> Result<Step, Error> {
        let name = command.name();
        let adds = !name.ends_with("unsubscribe");
        let access =
            ServerAccess::of(self.principal()).map_err(|refusal| refusal_error(&refusal))?;
        let is_sentinel = self.client.port == RedisPort::Sentinel;
        let channels = Arc::clone(if is_sentinel {
            &self.server.discovery.events
        } else {
            &self.server.store.runtime.channels
        });
        let kind = match name {
            "psubscribe" | "punsubscribe" => Kind::Pattern,
            "ssubscribe" | "sunsubscribe" => Kind::Shard,
            _ => Kind::Channel,
        };
        // The claims of an earlier attempt and of this one last until the subscription begins.
        let mut claims = Vec::from_iter(self.claim.take());
        if adds && !is_sentinel && args[1..] != [NEW_PRIMARY] {
            if access.readable_databases() == 0 {
                Database::new(self.database)
                    .authorize(&mut self.principal().clone(), Right::Read)
                    .map_err(|refusal| refusal_error(&refusal))?;
            }
            let claim = Arc::new(Claim::new(&channels, kind, &args[1..]));
            if channels.unknown_since().is_some() || !claim.missing.is_empty() {
                self.claim = Some(Arc::clone(&claim));
                return Ok(Step::Local(Local::Later(Box::pin(async move {
                    match await_in_force(&channels, &claim).await {
                        Ok(()) => Local::Command(command, args),
                        Err(error) => Local::Reply(error.into()),
                    }
                }))));
            }
            claims.push(claim);
        }
        let subscriptions = self
            .subscriptions
            .get_or_insert_with(|| Box::new(Subscriptions::new(channels, self.remote.clone())));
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
