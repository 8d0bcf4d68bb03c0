//! Broadcasts the *notices* of a commit (pub/sub messages, and expired or evicted keys), and tells
//! the journal once all live nodes have them.

use kvorum_journal::{Found, Notice, Ticket};

use super::{Env, Handle, Leader, complete};
use crate::Op;
use crate::shard::context::{Announcement, Local};
use crate::shard::operation::InFlight;

#[derive(Debug)]
pub(super) struct Announce {
    pub(super) handle: Handle,
    pub(super) ticket: Ticket,
    pub(super) number: u64,
    pub(super) notices: Vec<Notice>,
}

impl InFlight<Leader> for Announce {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        env.cx.send_local(Local::Announce(Announcement {
            parent: op,
            partition: self.handle.name.0,
            storage_id: self.handle.name.1,
            number: self.number,
            notices: core::mem::take(&mut self.notices),
        }));
    }

    fn on_announced(&mut self, env: &mut Env<'_>) {
        complete(env, self.handle, self.ticket, Found::default(), None);
        env.cx.end();
    }
}
