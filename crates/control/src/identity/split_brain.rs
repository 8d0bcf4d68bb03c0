//! Split-brain detection for a member that has lost its data directory, and with it the knowledge
//! of its cluster. Normally its peers contact it before it bootstraps a new one. If they were
//! unreachable and it bootstrapped alone, it detects the split brain when they reach it later. It
//! then rejects writes, and rejoins its cluster if it has not stored any data.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::Address;
use kvorum_record::ClusterId;

use crate::context::{Context, REPEAT_INTERVAL, due};
use crate::topology::Topology;
use crate::{ControlBody, ControlEffect, Note};

/// Minimum interval between `Locate` requests.
const LOCATE_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for writes in flight to finish.
const WRITE_DRAIN_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct SplitBrain {
    /// When a cluster was last asked whether it knows this node.
    last_locate: Option<Duration>,
    /// After a split brain: the cluster that this node belongs to, and the time of detection until
    /// it has been reported to the I/O layer.
    found: Option<(ClusterId, Option<Duration>)>,
    foreign_messages: u64,
    last_warning: Option<Duration>,
}

impl SplitBrain {
    pub(crate) fn is_detected(&self) -> bool {
        self.found.is_some()
    }

    /// The number of messages received from other clusters.
    pub(crate) fn foreign_messages(&self) -> u64 {
        self.foreign_messages
    }

    /// Handles a message from another cluster. If this node bootstrapped alone, it may belong
    /// there.
    pub(crate) fn foreign_message(
        &mut self,
        topo: Topology<'_>,
        theirs: ClusterId,
        reply_to: Address,
        body: &ControlBody,
        has_seeds: bool,
        cx: &mut Context,
    ) {
        self.foreign_messages += 1;
        if due(&mut self.last_warning, topo.now, REPEAT_INTERVAL) {
            cx.note(Note::ForeignCluster { address: Address::clone(&reply_to), theirs });
        }
        let is_alone = topo.current().is_some_and(|current| match current.members() {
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

    /// Once writes in flight have finished, asks the I/O layer to check whether any data was
    /// stored.
    pub(crate) fn settle(&mut self, now: Duration, cx: &mut Context) {
        if let Some((cluster, since)) = &mut self.found
            && since.take_if(|since| now >= *since + WRITE_DRAIN_TIME).is_some()
        {
            cx.emit(ControlEffect::Strayed { cluster: *cluster });
        }
    }

    /// Handles an unsolicited message from cluster `theirs`. Returns true once that cluster
    /// confirms that it has a member with this node's name and address, which means that this node
    /// has lost its data directory.
    pub(crate) fn belongs_to(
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
        if due(&mut self.last_locate, topo.now, LOCATE_INTERVAL) {
            let body = ControlBody::Locate { name: Arc::clone(&topo.own().name) };
            cx.send_as(Some(theirs), reply_to, body);
        }
        false
    }
}

/// Responds with the last address of the named member. If there is none but the sender is a seed,
/// responds with the sender's address and an empty name.
pub(crate) fn locate(
    topo: Topology<'_>,
    name: &Arc<str>,
    reply_to: Address,
    is_seed: bool,
    cx: &mut Context,
) {
    let members = topo.current().map_or_default(|current| current.members());
    let member = members.iter().find(|member| member.name == *name);
    let found =
        member.and_then(|member| Some((Arc::clone(name), topo.members.address_of(member.id)?)));

    let seed = || is_seed.then(|| (Arc::default(), Address::clone(&reply_to)));
    if let Some((name, address)) = found.or_else(seed) {
        cx.send(reply_to, ControlBody::Located { name, address });
    }
}
