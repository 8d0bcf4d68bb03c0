//! Tells the node about the keys of a client's commands: a sample of them for the statistics of hot
//! keys, and those of its writes if they are audited.

use kvorum_frontend::{Failure, KeySample, KeyWrite, Outcome as Counted, lock};

use super::{Client, Results};
use crate::command::{Command, Outcome, Status, Verb};

/// Commands that are running. Dropping it before [`Self::finish`] audits their writes as
/// indeterminate, because a request goes on after its client has gone.
pub(super) struct RunningKeys<'a> {
    client: &'a Client,
    commands: &'a [Command],
    is_audited: bool,
}

impl<'a> RunningKeys<'a> {
    pub(super) fn new(client: &'a Client, commands: &'a [Command]) -> Self {
        let is_audited = commands.iter().any(Command::is_write)
            && lock(&client.session).audits_writes(client.port.target.keyspace);
        Self { client, commands, is_audited }
    }

    /// Commands without a result have not run.
    pub(super) fn finish(mut self, results: &Results) {
        for (command, result) in self.commands.iter().zip(&results.all) {
            self.audit(command, audited_outcome(result));
            if let Ok(outcome) = result
                && self.client.draw.draws()
            {
                lock(&self.client.session).sample_key(KeySample {
                    keyspace: self.client.port.target.keyspace,
                    key: &command.key,
                    is_write: command.is_write(),
                    bytes: command.bytes() + outcome.value.len(),
                });
            }
        }
        self.is_audited = false;
    }

    fn audit(&self, command: &Command, outcome: Counted) {
        if self.is_audited && command.is_write() {
            lock(&self.client.session).audit_write(KeyWrite {
                keyspace: self.client.port.target.keyspace,
                command: name(command),
                key: Some(&command.key),
                outcome,
            });
        }
    }
}

impl Drop for RunningKeys<'_> {
    fn drop(&mut self) {
        if self.is_audited {
            for command in self.commands {
                self.audit(command, Counted::Indeterminate);
            }
        }
    }
}

fn audited_outcome(result: &Result<Outcome, Failure>) -> Counted {
    match result {
        Ok(outcome) if outcome.status() == Status::Done => Counted::Ok,
        Err(Failure::Indeterminate(_)) => Counted::Indeterminate,
        Ok(_) | Err(_) => Counted::Rejected,
    }
}

/// The name of a write in the text protocol.
fn name(command: &Command) -> &'static str {
    match command.verb() {
        Verb::Get => "touch",
        Verb::Set if command.expected_cas.is_some() => "cas",
        Verb::Set => "set",
        Verb::Add => "add",
        Verb::Replace => "replace",
        Verb::Append => "append",
        Verb::Prepend => "prepend",
        Verb::Delete => "delete",
        Verb::Increment => "incr",
        Verb::Decrement => "decr",
    }
}
