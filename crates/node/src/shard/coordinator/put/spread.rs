//! Sends a write to its replicas. Each remote data centre gets one copy, which a relay forwards
//! there. Fallbacks substitute for unavailable replicas, and replicas in this centre that miss the
//! write get a hint.

use core::time::Duration;

use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_hints::Kind;
use kvorum_quorum::{self as quorum, ReplicaSet};

use super::{NewVersion, Put, Stage, Writing};
use crate::Body;
use crate::shard::context::{Context, Requester};
use crate::shard::coordinator::Env;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Missed};
use crate::shard::store::{StoreEvent, backlog};

/// How long to wait for a relay before sending to its data centre's replicas directly.
const RELAY_TIMEOUT: Duration = Duration::from_millis(250);

impl Put {
    /// Picks one replica in each remote data centre to relay the write to the others there.
    pub(super) fn choose_relays(&mut self, cx: &Context, sent: ReplicaSet) {
        for centre in self.preference.remote_centres() {
            let mut members = centre.intersection(sent);
            if members.len() > 1
                && let Some(relay) = members.iter().next()
            {
                members.remove(relay);
                self.relays.push((relay, members));
                let timeout = RELAY_TIMEOUT + self.preference.round_trip(sent);
                self.relays_until = cx.now().elapsed.saturating_add(timeout);
            }
        }
    }

    /// Sends the record to a replica, unless a relay covers it.
    pub(super) fn send_by_relay(&mut self, env: &mut Env<'_>, replica: usize) {
        if !self.relays.iter().any(|(_, others)| others.contains(replica)) {
            let others = self.relays.iter().find(|(relay, _)| *relay == replica);
            self.send(env, replica, others.map_or(ReplicaSet::EMPTY, |(_, others)| *others));
        }
    }

    fn send(&self, env: &mut Env<'_>, replica: usize, others: ReplicaSet) {
        let Stage::Writing(Writing { version, .. }) = &self.stage else { return };
        let NewVersion { minted, record, before, .. } = version.clone();
        let key = &self.intent.key;
        if self.preference.is_me(replica) {
            // A repeated import may already be in the WAL, waiting to become durable.
            let is_copy = self.intent.name.is_some();
            let then = AfterDurable::Stored(self.op);
            let held = env.store.overlay().newest(key).filter(|(held, _)| *held == Some(&record));
            match (held, before) {
                (Some((_, seq)), Some(_)) if is_copy => env.store.log_mut().wait(seq, then),
                (_, Some(before)) => env.store.append(env.cx, key, before, &record.pruned(), then),
                (_, None) => env.store.merge(env.cx, key, record, Merged::Notify(self.op)),
            }
        } else {
            let to = self.preference.address(replica);
            let relay = others.iter().map(|other| self.preference.replica(other).id).collect();
            let (op, key) = (self.op, key.clone());
            let message = Body::Write { op, key, record, minted, fallback_for: None, relay };
            env.cx.ask_batched(to, self.preference.partition(), Duration::MAX, message);
        }
    }

    /// After the relay deadline, sends the record directly to replicas that have not responded.
    pub(super) fn on_relay_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed >= self.relays_until {
            let relays: Vec<usize> = self.relays.iter().map(|(relay, _)| *relay).collect();
            relays.into_iter().for_each(|relay| self.relay_failed(env, relay));
        }
    }

    /// Abandons a relay and sends the record directly to its replicas that have not responded.
    pub(super) fn relay_failed(&mut self, env: &mut Env<'_>, relay: usize) {
        let Stage::Writing(Writing { tally, .. }) = &self.stage else { return };
        let Some(at) = self.relays.iter().position(|(replica, _)| *replica == relay) else {
            return;
        };
        let open = tally.open();
        let (_, others) = self.relays.swap_remove(at);
        for replica in others.intersection(open).iter() {
            self.send(env, replica, ReplicaSet::EMPTY);
        }
    }

    /// Asks the next fallback, which may be this node, to store the write for `replica`.
    pub(super) fn ask_fallback(&mut self, env: &mut Env<'_>, replica: usize) {
        let Stage::Writing(Writing { version, .. }) = &self.stage else { return };
        let mut candidates = self.preference.fallbacks(replica);
        let Some(node) = candidates.find(|node| !self.fallbacks.was_asked(*node)) else {
            drop(candidates);
            return self.vote(env, quorum::Input::NoStandIn { replica });
        };
        let NewVersion { record, minted, .. } = version.clone();
        let (op, key) = (self.op, self.intent.key.clone());
        let (target, row) = self.preference.address(replica);
        let hint_version = self.preference.hint_version();
        drop(candidates);
        self.fallbacks.ask(node, replica);
        if node == env.cx.me().node {
            // Another fallback may have acknowledged the write, and lost it since.
            if hint_version < env.cx.view().hint_version(self.preference.partition()) {
                return self.ask_fallback(env, replica);
            }
            // This node selected the replicas and minted the version, so the checks on peer writes
            // are unnecessary.
            let then = Merged::Reply(Requester { shard: env.cx.me(), op, row });
            let missed = Missed { target, key, record, minted, kind: Kind::Owed, then };
            return env.store.raise(env.cx, StoreEvent::Missed(missed));
        }
        let fallback_for = Some(target);
        let relay = Vec::new();
        let message = Body::Write { op, key, record, minted, fallback_for, relay };
        env.cx.ask(node, hint_version, Duration::MAX, message);
    }

    /// Stores a best-effort hint for a replica that missed the write.
    pub(super) fn keep_hint(&self, env: &mut Env<'_>, replica: usize) {
        let Stage::Writing(Writing { version: NewVersion { record, .. }, .. }) = &self.stage else {
            return;
        };
        if self.preference.is_me(replica) {
            return; // A failed local write cannot be hinted locally.
        }
        let target = self.preference.replica(replica).id;
        // Hints would cross the link once for each replica, and race with repair. A replica in
        // another data centre pulls the write instead, from a neighbour if one has it.
        let is_pulled = !self.preference.is_local(replica)
            && self.preference.contains_me()
            && env.cx.uses_cursors()
            && env.store.cursors().is_puller(target)
            && env.cx.view().protocol() >= SAFE_DEFAULTS_PROTOCOL;
        let pair = (self.preference.partition(), target);
        backlog::note_unacknowledged(env.store, env.cx, pair, !is_pulled);
        if is_pulled {
            return;
        }
        let missed = Missed {
            target,
            key: self.intent.key.clone(),
            record: record.clone(),
            minted: None,
            kind: Kind::Spare,
            then: Merged::NoReply,
        };
        env.store.raise(env.cx, StoreEvent::Missed(missed));
    }
}
