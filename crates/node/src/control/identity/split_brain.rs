//! A node that belongs to a cluster and does not know it, for it has lost its directory. Before it
//! founds another one, members of its own speak to it. If these were out of reach, a node that
//! founded alone has *strayed* when it hears of them later: it takes no more writes, and joins if
//! it has stored nothing yet.

use core::time::Duration;
use std::sync::Arc;

use crate::control::{Control, ControlEffect, due, emit};
use crate::{Address, ClusterId, ControlBody};

/// How often a cluster is asked at most.
const ASK: Duration = Duration::from_millis(250);
/// How long writes that were begun take at most.
const WRITES_END: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(in crate::control) struct Straying {
    /// When a cluster was last asked whether it knows this node.
    asked: Option<Duration>,
    /// The cluster that it belongs to, if it founded another; and when it found out, until the
    /// shell has been told.
    found: Option<(ClusterId, Option<Duration>)>,
}

impl Straying {
    pub(in crate::control) fn has_strayed(&self) -> bool {
        self.found.is_some()
    }
}

impl Control {
    /// A member of another cluster speaks to this node, which may belong to that one if it founded
    /// its own alone.
    pub(in crate::control) fn heard_of_another(
        &mut self,
        theirs: ClusterId,
        reply_to: Address,
        body: &ControlBody,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let is_alone = self.held().is_some_and(|held| match held.members() {
            [] => true,
            [member] => member.id == self.me,
            _ => false,
        });
        if !self.founding.has_seeds()
            && is_alone
            && !self.straying.has_strayed()
            && self.belongs_to(theirs, reply_to, body, out)
        {
            self.straying.found = Some((theirs, Some(self.now.elapsed)));
            self.view_is_stale = true;
        }
    }

    /// Once writes have ended, the shell looks whether there were any.
    pub(in crate::control) fn tell_of_straying(
        &mut self,
        now: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if let Some((cluster, since)) = &mut self.straying.found
            && since.take_if(|since| now >= *since + WRITES_END).is_some()
        {
            emit(out, ControlEffect::Strayed { cluster: *cluster });
        }
    }

    /// A member of a cluster speaks to this node, which did not ask it to. If the node is a member
    /// that has lost its directory, that cluster knows one of its name at its address. Whether it
    /// does.
    pub(in crate::control) fn belongs_to(
        &mut self,
        theirs: ClusterId,
        reply_to: Address,
        body: &ControlBody,
        out: &mut impl Extend<ControlEffect>,
    ) -> bool {
        if let ControlBody::Located { name, address } = body {
            let is_seed = name.is_empty() && self.cluster.is_none();
            return (is_seed || *name == self.meta.name) && *address == self.peer;
        }
        if due(&mut self.straying.asked, self.now.elapsed, ASK) {
            let body = ControlBody::Locate { name: Arc::clone(&self.meta.name) };
            self.send_as(Some(theirs), reply_to, body, out);
        }
        false
    }

    /// Tells where a member was last reached; or, without its name, that a seed is there.
    pub(in crate::control) fn locate(
        &self,
        name: &Arc<str>,
        reply_to: Address,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let members = self.held().map(|held| held.members()).unwrap_or_default();
        let member = members.iter().find(|member| member.name == *name);
        let found = member.and_then(|member| Some((Arc::clone(name), self.address_of(member.id)?)));
        let is_seed = self.founding.has_seed(&reply_to);
        let seed = || is_seed.then(|| (Arc::default(), Address::clone(&reply_to)));
        if let Some((name, address)) = found.or_else(seed) {
            self.send(reply_to, ControlBody::Located { name, address }, out);
        }
    }
}
