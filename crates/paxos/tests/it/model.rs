//! Exhaustive model checking of small cases: messages are lost, delayed and duplicated, proposers
//! are preempted, and acceptors lose their state.

use std::collections::BTreeSet;

use kvorum_paxos::{Acceptor, Answer, Ballot, Heard, Proposer, Request, Seat, Step, majority};

type Voter = u8;
type Value = u8;
type Rank = Ballot<u8>;

const VOTERS: usize = 3;

/// The behaviour of an acceptor after it loses its state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forgetful {
    /// No acceptor loses its state.
    Never,
    /// The acceptor stops responding.
    Silent,
    /// The acceptor keeps voting with empty state.
    Votes,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    voters: [Option<Acceptor<Rank, Value>>; VOTERS],
    proposers: Vec<Proposer<Voter, Rank, Value>>,
    /// Every request ever sent, with its proposer. Requests are never removed, so each can arrive
    /// late and repeatedly.
    ///
    /// A response arrives immediately or never, since a late request has the same effect as a late
    /// response.
    asked: BTreeSet<(usize, Request<Rank, Value>)>,
    chosen: BTreeSet<Value>,
    may_forget: bool,
}

impl World {
    fn next(&self, forgetful: Forgetful) -> Vec<Self> {
        let mut worlds = Vec::new();
        for (at, request) in &self.asked {
            for voter in 0..VOTERS {
                let mut world = self.clone();
                let Some(acceptor) = &mut world.voters[voter] else { continue };
                let answer = acceptor.hear(request);
                worlds.push(world.clone());
                world.answered(*at, voter as Voter, answer);
                worlds.push(world);
            }
        }
        if self.may_forget && forgetful != Forgetful::Never {
            for voter in 0..VOTERS {
                let mut world = Self { may_forget: false, ..self.clone() };
                world.voters[voter] = (forgetful == Forgetful::Votes).then(Acceptor::default);
                worlds.push(world);
            }
        }
        worlds
    }
}

impl World {
    fn answered(&mut self, at: usize, voter: Voter, answer: Answer<Rank, Value>) {
        // Each proposer proposes its own index.
        let wanted = at as Value;
        match self.proposers[at].answered(&voter, answer) {
            Step::Propose(earlier) => self.proposers[at].propose(earlier.unwrap_or(wanted)),
            Step::Chosen(value) => drop(self.chosen.insert(value)),
            Step::Wait | Step::Outbid(_) => {}
        }
        self.asked.extend(self.proposers[at].request().map(|request| (at, request)));
    }
}

/// Explores all executions with two proposers. Returns whether two values can be chosen in one
/// execution, and all values chosen in any.
fn explore(forgetful: Forgetful, needed: usize) -> (bool, BTreeSet<Value>) {
    let proposer =
        |by: u8| Proposer::new(0..VOTERS as Voter, needed, Ballot { round: 1 + u64::from(by), by });
    let proposers = vec![proposer(0), proposer(1)];
    let asked = (0..).zip(&proposers).filter_map(|(at, it)| Some((at, it.request()?))).collect();
    let first = World {
        voters: core::array::from_fn(|_| Some(Acceptor::default())),
        proposers,
        asked,
        chosen: BTreeSet::new(),
        may_forget: true,
    };
    let (mut seen, mut open) = (BTreeSet::from([first.clone()]), vec![first]);
    let mut chosen = BTreeSet::new();
    while let Some(world) = open.pop() {
        chosen.extend(&world.chosen);
        if world.chosen.len() > 1 {
            return (true, chosen);
        }
        for next in world.next(forgetful) {
            if !seen.contains(&next) {
                seen.insert(next.clone());
                open.push(next);
            }
        }
    }
    (false, chosen)
}

#[test]
fn at_most_one_value_is_chosen() {
    let (is_split, chosen) = explore(Forgetful::Never, majority(VOTERS));
    assert!(!is_split);
    assert_eq!(chosen, [0, 1].into(), "either may win");
}

#[test]
fn an_acceptor_that_lost_its_state_must_not_vote() {
    assert!(!explore(Forgetful::Silent, majority(VOTERS)).0);
    assert!(
        explore(Forgetful::Votes, majority(VOTERS)).0,
        "voting after state loss can choose two values"
    );
}

#[test]
fn quorums_must_intersect() {
    assert!(explore(Forgetful::Never, 1).0, "one voter of three is not enough");
    assert!(!explore(Forgetful::Votes, VOTERS).0, "unanimous quorums tolerate one state loss");
}

#[test]
fn a_seat_votes_only_in_the_next_instance() {
    let prepare = |round| Request::<Rank, Value>::Prepare(Ballot { round, by: 0 });
    let mut seat = Seat::new(5);
    assert!(matches!(seat.hear(&5, &prepare(3)), Heard::Vote(Answer::Promised { .. })));
    assert!(matches!(seat.hear(&5, &prepare(2)), Heard::Vote(Answer::Refused { .. })));
    assert_eq!(seat.hear(&4, &prepare(9)), Heard::Decided);
    assert_eq!(seat.hear(&6, &prepare(9)), Heard::Behind);
    seat.go_on(5);
    assert_eq!(seat.acceptor().promised(), Some(&Ballot { round: 3, by: 0 }), "votes are kept");
    seat.go_on(6);
    assert!(matches!(seat.hear(&6, &prepare(1)), Heard::Vote(Answer::Promised { .. })));
}

#[test]
fn a_preempted_proposal_may_still_be_chosen() {
    let (ballot, higher) = (Ballot { round: 1, by: 1 }, Ballot { round: 2, by: 2 });
    let mut proposer: Proposer<Voter, Rank, Value> = Proposer::new([0, 1, 2], 2, ballot);
    for voter in [0, 1] {
        proposer.answered(&voter, Answer::Promised { ballot, accepted: None });
    }
    assert!(!proposer.may_be_chosen());
    proposer.propose(7);
    // Both acceptors accept, and one response is lost.
    proposer.answered(&0, Answer::Accepted(ballot));
    let refused = Answer::Refused { ballot, promised: higher };
    assert_eq!(proposer.answered(&2, refused), Step::Outbid(higher));
    assert!(proposer.may_be_chosen());
}
