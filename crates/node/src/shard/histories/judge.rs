//! Compares a partition's journals with the other replicas', and gives up a copy that is outvoted.
//! Each replica judges only its own.

use core::time::Duration;

use bytes::Bytes;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::{Env, Keeper, RETRY_DELAY};
use crate::message::history::Standing;
use crate::shard::context::journals::{Name, stamped_in};
use crate::shard::context::{Context, NoResponse};
use crate::shard::operation::InFlight;
use crate::shard::replica::standings::Poll;
use crate::shard::store::histories::{Dispute, abandon, stamps};
use crate::{Body, Op};

#[derive(Debug)]
pub(super) struct Judge {
    op: Op,
    poll: Poll,
    is_alarm: bool,
    /// After its verdicts, it keeps the next comparison waiting until this time.
    rests_until: Option<Duration>,
}

/// One replica's copy of a journal.
#[derive(Clone, Copy, Debug)]
struct Witness<'a> {
    node: NodeId,
    /// Only a complete replica has a vote. Any other may have copied either history.
    is_complete: bool,
    standing: &'a Standing,
}

#[derive(Debug)]
enum Verdict {
    Unanimous,
    /// This copy belongs to a majority, but another does not.
    Prevails,
    Foreign,
    Undecided(Dispute),
}

impl Witness<'_> {
    fn shares_history(&self, other: &Self) -> bool {
        let stamps = self.standing.stamp.as_ref().zip(other.standing.stamp.as_ref());
        stamps.is_some_and(|(own, theirs)| own.agrees_with(theirs))
    }

    /// The registers below the floor in which the two are known to differ.
    fn differences(&self, other: &Self) -> Vec<Bytes> {
        let own = self.standing.lacks.iter().filter(|lack| lack.peer == other.node.0);
        let theirs = other.standing.lacks.iter().filter(|lack| lack.peer == self.node.0);
        own.chain(theirs).map(|lack| lack.register.clone()).collect()
    }
}

/// `others` are the replicas that have answered, and have not given up their copies.
fn decide(own: Witness<'_>, others: &[Witness<'_>], majority: usize) -> Verdict {
    let voters = || others.iter().filter(|other| other.is_complete);
    // An acknowledged write has left its link on a majority, so this copy has none that they lack,
    // unless a majority has lost it.
    let votes: Vec<_> = voters().filter_map(|voter| voter.standing.stamp.as_ref()).collect();
    if own.standing.stamp.as_ref().is_some_and(|stamp| stamp.is_outvoted(&votes, majority)) {
        return Verdict::Foreign;
    }
    // Below the floor all replicas were once equal, so the minority is the damaged one.
    for register in voters().flat_map(|voter| own.differences(voter)) {
        let against = || voters().filter(|voter| own.differences(voter).contains(&register));
        let are_equal = against().all(|one| against().all(|two| one.differences(two).is_empty()));
        if are_equal && against().count() >= majority {
            return Verdict::Foreign;
        }
    }
    let is_equal =
        |other: &&Witness<'_>| own.shares_history(other) && own.differences(other).is_empty();
    let opponents: Vec<_> =
        others.iter().filter(|other| !is_equal(other)).map(|other| other.node).collect();
    let own_vote = usize::from(own.is_complete);
    if opponents.is_empty() {
        Verdict::Unanimous
    } else if own_vote + voters().filter(is_equal).count() >= majority {
        Verdict::Prevails
    } else {
        let allies = voters().filter(|voter| own.shares_history(voter)).count();
        let has_rival = others.iter().any(|other| !own.shares_history(other));
        Verdict::Undecided(Dispute {
            opponents,
            is_split: has_rival && own_vote + allies < majority,
        })
    }
}

impl Judge {
    pub(super) fn new(cx: &Context, partition: PartitionId, is_alarm: bool) -> Self {
        let peers = cx.peers_in(partition).filter(|peer| peer.up && !peer.removed);
        let poll = Poll::new(cx, partition, peers.map(|peer| peer.id).collect());
        Self { op: Op::UNNAMED, poll, is_alarm, rests_until: None }
    }

    fn advance(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        let partition = self.poll.partition;
        if self.rests_until.is_none() && self.poll.is_over(env.cx) {
            self.rests_until = Some(now + RETRY_DELAY);
            env.store.histories.has_news = true;
            if self.poll.is_current(env.cx) {
                for name in stamped_in(env.cx, partition) {
                    self.judge(env, name);
                }
            }
            if !self.poll.is_current(env.cx) || !self.poll.has_all() {
                env.store.histories.doubt(partition, self.is_alarm);
            }
        }
        match self.rests_until {
            Some(until) if now < until => env.cx.wake_at(until, self.op),
            Some(_) => {
                env.state.judged.remove(&partition);
                env.store.histories.has_news = true;
                env.cx.end();
            }
            None => {}
        }
    }

    fn judge(&self, env: &mut Env<'_>, name @ (partition, storage_id): Name) {
        env.store.histories.disputes.remove(&name);
        let own = stamps::standing(env.cx, env.store, name);
        if own.stamp.is_none() {
            return;
        }
        let witness = |(node, standing)| Witness {
            node,
            is_complete: env.cx.is_complete(partition, node),
            standing,
        };
        let answers = self.poll.about(storage_id).into_iter();
        let others: Vec<_> =
            answers.filter(|(_, standing)| standing.stamp.is_some()).map(witness).collect();
        let replicas = env.cx.view().replicas(partition).filter(|replica| !replica.joins).count();
        match decide(witness((env.cx.me().node, &own)), &others, replicas / 2 + 1) {
            Verdict::Unanimous => {}
            Verdict::Foreign => abandon(env.cx, env.store, name),
            Verdict::Prevails => env.store.histories.doubt(partition, true),
            Verdict::Undecided(dispute) => {
                env.store.histories.disputes.insert(name, dispute);
                env.store.histories.doubt(partition, true);
            }
        }
    }
}

impl InFlight<Keeper> for Judge {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.poll.start(env.cx, op, self.is_alarm);
        self.advance(env);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.poll.waits_for(node)
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        self.poll.record(from, Some(response));
        self.advance(env);
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        self.poll.record(from, None);
        self.advance(env);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        self.advance(env);
    }
}

#[cfg(test)]
mod tests {
    use kvorum_journal::history::{Link, Stamp};

    use super::*;
    use crate::message::history::Lack;

    /// A copy of this history, which lacks a register that these nodes have.
    fn copy(history: u64, lacks_from: &[u64]) -> Standing {
        let mut stamp = Stamp::default();
        assert!(stamp.add_link(Link::new([1, 1, 0, 1].into(), history, 0)));
        stamp.admit_write(history, stamp.progress());
        let lacks = lacks_from.iter().map(|peer| Lack { peer: *peer, register: "row".into() });
        Standing { storage_id: 1, stamp: Some(stamp), lacks: lacks.collect() }
    }

    /// The verdict of node 0, of three replicas.
    fn verdict(copies: &[Standing], recovering: Option<u64>) -> &'static str {
        let witness = |(node, standing)| Witness {
            node: NodeId(node),
            is_complete: recovering != Some(node),
            standing,
        };
        let all: Vec<_> = (0..).zip(copies).map(witness).collect();
        match decide(all[0], &all[1..], 2) {
            Verdict::Unanimous => "unanimous",
            Verdict::Prevails => "prevails",
            Verdict::Foreign => "foreign",
            Verdict::Undecided(dispute) if dispute.is_split => "split",
            Verdict::Undecided(_) => "diverged",
        }
    }

    #[test]
    fn only_a_complete_majority_with_one_history_outvotes_a_copy() {
        for (histories, recovering, expected) in [
            (&[1, 1, 1][..], None, "unanimous"),
            (&[1, 1, 2], None, "prevails"),
            (&[1, 2, 2], None, "foreign"),
            (&[2, 1, 1], None, "foreign"),
            (&[1, 2, 2], Some(2), "split"),
            (&[1, 2, 3], None, "split"),
            (&[1, 2], None, "split"),
        ] {
            let copies: Vec<_> = histories.iter().map(|history| copy(*history, &[])).collect();
            assert_eq!(verdict(&copies, recovering), expected, "{histories:?}");
        }
    }

    #[test]
    fn below_the_floor_the_minority_is_the_damaged_one() {
        let cases: [(&[&[u64]], &str); 5] = [
            (&[&[1, 2], &[], &[]], "foreign"),
            (&[&[], &[0], &[0]], "foreign"),
            (&[&[], &[], &[0, 1]], "prevails"),
            (&[&[1], &[], &[]], "prevails"),
            (&[&[1], &[]], "diverged"),
        ];
        for (lacks, expected) in cases {
            let copies: Vec<_> = lacks.iter().map(|peers| copy(1, peers)).collect();
            assert_eq!(verdict(&copies, None), expected, "{lacks:?}");
        }
    }
}
