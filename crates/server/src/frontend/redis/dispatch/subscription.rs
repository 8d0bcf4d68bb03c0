//! The one subscription that is accepted. StackExchange.Redis subscribes to a channel that
//! announces a new primary, and does not connect without it. No message is ever sent.

use bytes::Bytes;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Command, Error, NO_PUB_SUB, Reply};

use super::{Dispatcher, Local, Step};

const CHANNEL: &[u8] = b"__Booksleeve_MasterChanged";

impl Dispatcher {
    /// Whether replies could be confused with messages, which restricts the commands.
    pub(super) fn is_subscriber(&self) -> bool {
        self.is_subscribed && self.protocol == Protocol::Resp2
    }

    /// Refuses other channels, and the commands that a subscriber may not send.
    pub(super) fn check_subscription(
        &self,
        command: &'static Command,
        args: &[Bytes],
    ) -> Result<(), Error> {
        let name = command.name();
        if name == "subscribe" && args[1..].iter().any(|channel| channel != CHANNEL) {
            self.client.record_unsupported(Some(command));
            return Err(command.refusal(NO_PUB_SUB));
        }
        let is_allowed =
            || matches!(name, "ping" | "quit" | "reset") || name.ends_with("subscribe");
        if !self.is_subscriber() || is_allowed() {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        )))
    }

    pub(super) fn subscribe(&mut self, channels: &[Bytes]) -> Step {
        self.is_subscribed = true;
        let confirm = |channel: &Bytes| self.confirmation("subscribe", Some(channel.clone()));
        Step::Local(Local::Replies(channels.iter().map(confirm).collect()))
    }

    pub(super) fn unsubscribe(&mut self, channels: &[Bytes]) -> Step {
        if channels.is_empty() {
            let channel = std::mem::take(&mut self.is_subscribed).then_some(CHANNEL.into());
            return Step::reply(self.confirmation("unsubscribe", channel));
        }
        let confirm = |channel: &Bytes| {
            self.is_subscribed &= channel != CHANNEL;
            self.confirmation("unsubscribe", Some(channel.clone()))
        };
        Step::Local(Local::Replies(channels.iter().map(confirm).collect()))
    }

    fn confirmation(&self, kind: &'static str, channel: Option<Bytes>) -> Reply {
        let count = Reply::Integer(self.is_subscribed.into());
        Reply::Push(vec![Reply::bulk(kind), channel.into(), count])
    }
}
