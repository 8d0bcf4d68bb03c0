//! A node that belongs to a cluster and does not know it, for it has lost its directory. Before it
//! founds another one, members of its own speak to it. If these were out of reach, a node that
//! founded alone has *strayed* when it hears of them later: it takes no more writes, and joins if
//! it has stored nothing yet.

use core::time::Duration;
use std::sync::Arc;

use crate::control::context::{Context, PATIENCE, due};
use crate::control::topology::Topology;
use crate::control::{ControlEffect, Note};
use crate::{Address, ClusterId, ControlBody};

/// How often a cluster is asked at most.
const ASK: Duration = Duration::from_millis(250);
/// How long writes that were begun take at most.
const WRITES_END: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(in crate::control) struct SplitBrain {
    /// When a cluster was last asked whether it knows this node.
    asked: Option<Duration>,
    /// The cluster that it belongs to, if it founded another; and when it found out, until the
    /// shell has been told.
    found: Option<(ClusterId, Option<Duration>)>,
    foreign_messages: u64,
    last_warning: Option<Duration>,
}

impl SplitBrain {
    pub(in crate::control) fn is_detected(&self) -> bool {
        self.found.is_some()
    }

    /// The number of messages received from other clusters.
    pub(in crate::control) fn foreign_messages(&self) -> u64 {
        self.foreign_messages
    }

    /// A member of another cluster speaks to this node, which may belong to that one if it founded
    /// its own alone.
    pub(in crate::control) fn foreign_message(
        &mut self,
        topo: Topology<'_>,
        theirs: ClusterId,
        reply_to: Address,
        body: &ControlBody,
        has_seeds: bool,
        cx: &mut Context,
    ) {
        self.foreign_messages += 1;
        if due(&mut self.last_warning, topo.now, PATIENCE) {
            cx.note(Note::ForeignCluster { address: Address::clone(&reply_to), theirs });
        }
        let is_alone = topo.held().is_some_and(|held| match held.members() {
            [] => true,
            [member] => member.id == topo.me,
            _ => false,
        });
        if !has_seeds
            && is_alone
            && !self.is_detected()
            && self.belongs_to(topo, theirs, reply_to, body, cx)
        {
            self.found = Some((theirs, Some(topo.now)));
            cx.invalidate_view();
        }
    }

    /// Once writes have ended, the shell looks whether there were any.
    pub(in crate::control) fn settle(&mut self, now: Duration, cx: &mut Context) {
        if let Some((cluster, since)) = &mut self.found
            && since.take_if(|since| now >= *since + WRITES_END).is_some()
        {
            cx.emit(ControlEffect::Strayed { cluster: *cluster });
        }
    }

    /// A member of a cluster speaks to this node, which did not ask it to. If the node is a member
    /// that has lost its directory, that cluster knows one of its name at its address. Whether it
    /// does.
    pub(in crate::control) fn belongs_to(
        &mut self,
        topo: Topology<'_>,
        theirs: ClusterId,
        reply_to: Address,
        body: &ControlBody,
        cx: &mut Context,
    ) -> bool {
        if let ControlBody::Located { name, address } = body {
            let is_seed = name.is_empty() && cx.cluster().is_none();
            return (is_seed || *name == topo.own().name)
                && *address == *topo.members.own_address();
        }
        if due(&mut self.asked, topo.now, ASK) {
            let body = ControlBody::Locate { name: Arc::clone(&topo.own().name) };
            cx.send_as(Some(theirs), reply_to, body);
        }
        false
    }
}

/// Tells where a member was last reached; or, without its name, that a seed is there.
pub(in crate::control) fn locate(
    topo: Topology<'_>,
    name: &Arc<str>,
    reply_to: Address,
    is_seed: bool,
    cx: &mut Context,
) {
    let members = topo.held().map(|held| held.members()).unwrap_or_default();
    let member = members.iter().find(|member| member.name == *name);
    let found =
        member.and_then(|member| Some((Arc::clone(name), topo.members.address_of(member.id)?)));

    let seed = || is_seed.then(|| (Arc::default(), Address::clone(&reply_to)));
    if let Some((name, address)) = found.or_else(seed) {
        cx.send(reply_to, ControlBody::Located { name, address });
    }
}
