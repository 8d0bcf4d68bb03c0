//! The checked constructor and `try_propose`.

use kvorum_paxos::{Answer, Proposer, ProposerError, Request, Step};

type Checked = Proposer<u32, u8, char>;

#[test]
fn a_quorum_size_is_accepted_exactly_if_quorums_exist_and_intersect() {
    for voters in 0..7 {
        for needed in 0..9 {
            let quorums: Vec<u32> =
                (0..1_u32 << voters).filter(|set| set.count_ones() == needed).collect();
            let intersect = quorums.iter().all(|a| quorums.iter().all(|b| a & b != 0));
            let result = Checked::try_new(0..voters, needed as usize, 1);
            assert_eq!(result.is_ok(), !quorums.is_empty() && intersect, "{needed} of {voters}");
        }
    }
}

#[test]
fn a_repeated_voter_counts_once() {
    let error = Checked::try_new([1, 1, 1], 2, 1).unwrap_err();
    assert_eq!(error, ProposerError::QuorumTooLarge { needed: 2, voters: 1 });
    let error = Checked::try_new([1, 2, 2, 3, 4], 2, 1).unwrap_err();
    assert_eq!(error.to_string(), "a quorum of 2 among 4 voters is unsafe; use at least 3");
}

#[test]
fn proposing_in_the_wrong_phase_is_reported_and_changes_nothing() {
    let rejects = |proposer: &Checked, error| {
        let mut copy = proposer.clone();
        assert_eq!(copy.try_propose('x'), Err(error));
        copy.propose('x');
        assert_eq!(&copy, proposer);
    };
    let mut proposer = Checked::try_new([0], 1, 1).unwrap();
    rejects(&proposer, ProposerError::NotPromised);

    let mut outbid = proposer.clone();
    outbid.answered(&0, Answer::Refused { ballot: 1, promised: 2 });
    rejects(&outbid, ProposerError::Ended);

    proposer.answered(&0, Answer::Promised { ballot: 1, accepted: None });
    assert_eq!(proposer.try_propose('a'), Ok(()));
    assert_eq!(proposer.request(), Some(Request::Accept(1, 'a')));
    rejects(&proposer, ProposerError::AlreadyProposed);

    assert_eq!(proposer.answered(&0, Answer::Accepted(1)), Step::Chosen('a'));
    rejects(&proposer, ProposerError::Ended);
}
