//! How a single state machine responds to its inputs.

use super::*;
use crate::Evidence;

fn changed(id: u32, from: State, to: State) -> Event<u32, u32> {
    Event::StateChanged { id, from, to }
}

#[test]
fn the_first_round_is_due_immediately_and_goes_to_the_seeds() {
    let mut node = node(1, 1, &[1, 2]);
    assert_eq!(node.next_timeout(), Some(ms(0)));
    let out = run_to(&mut node, 0);
    let [(2, syn)] = &sent(&out)[..] else {
        panic!("expected one Syn, to the other seed: {out:?}")
    };
    assert_eq!(syn.kind, MessageKind::Syn);
    assert_eq!((syn.sender.id, syn.sender.heartbeat, syn.address), (1, 1, address(1)));
    let next = node.next_timeout().unwrap();
    assert!((ms(180)..=ms(220)).contains(&next), "{next:?}");
    node.handle_timeout(ms(100), &mut Vec::new());
    assert_eq!(node.next_timeout(), Some(next), "an early call has no effect");
}

#[test]
fn every_syn_gets_an_ack_and_exchanges_terminate() {
    let mut node = node(1, 1, &[]);
    let mut answer = |kind| {
        let mut out = Vec::new();
        node.handle(ms(0), Input::Message(message(kind, vec![])), &mut out);
        sent(&out).iter().map(|(to, message)| (*to, message.kind)).collect::<Vec<_>>()
    };
    assert_eq!(answer(MessageKind::Syn), [(99, MessageKind::Ack)]);
    assert_eq!(answer(MessageKind::Ack), []);
    assert_eq!(answer(MessageKind::Ack2), []);
    let mut out = Vec::new();
    let wanted = vec![digest(1, 0, 0, 0), digest(7, 0, 0, 0)];
    node.handle(
        ms(0),
        Input::Message(Message { wanted, ..message(MessageKind::Ack2, vec![]) }),
        &mut out,
    );
    let [(99, reply)] = &sent(&out)[..] else { panic!("expected the requested record: {out:?}") };
    assert_eq!((reply.kind, reply.deltas.len(), reply.wanted.len()), (MessageKind::Ack2, 1, 0));
}

#[test]
fn newer_records_are_requested_and_older_ones_updated() {
    let mut node = node(1, 1, &[]);
    deliver(
        &mut node,
        0,
        vec![delta(2, 1, 10, 4), delta(3, 2, 10, 4), delta(4, 1, 10, 4), delta(5, 1, 10, 4)],
    );
    let digests = vec![
        digest(2, 1, 11, 5),
        digest(3, 1, 99, 9),
        digest(4, 1, 10, 3),
        digest(5, 1, 10, 4),
        digest(6, 1, 1, 1),
    ];
    let mut out = Vec::new();
    // The response to an `Ack` piggybacks no digests.
    node.handle(
        ms(0),
        Input::Message(Message { digests, ..message(MessageKind::Ack, vec![]) }),
        &mut out,
    );
    let [(99, reply)] = &sent(&out)[..] else { panic!("{out:?}") };
    let wanted = |id| digest(id, 0, 0, 0);
    assert_eq!(
        reply.wanted,
        [digest(2, 1, 11, 4), wanted(6)],
        "the digest's heartbeat was applied"
    );
    let deltas: Vec<_> = reply.deltas.iter().map(|it| (*it.id(), it.after(), it.upto())).collect();
    assert_eq!(deltas[..2], [(3, 0, 4), (4, 3, 4)]);
}

#[test]
fn a_version_gap_triggers_a_request() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, vec![delta(2, 1, 10, 3)]);
    let ask = |node: &mut Node, delta: Delta<u32, u32>| {
        let mut out = Vec::new();
        node.handle(ms(0), Input::Message(message(MessageKind::Ack, vec![delta])), &mut out);
        sent(&out).iter().flat_map(|(_, message)| message.wanted.clone()).collect::<Vec<_>>()
    };
    let part =
        |id, incarnation, after| Delta { after, whole: false, ..delta(id, incarnation, 12, 9) };
    assert_eq!(ask(&mut node, part(2, 1, 4)), [digest(2, 1, 12, 3)]);
    assert_eq!(node.member(&2).unwrap().record().version(), 3);
    assert_eq!(
        ask(&mut node, part(2, 2, 4)),
        [digest(2, 1, 12, 3)],
        "a new incarnation without its start"
    );
    assert_eq!(ask(&mut node, part(8, 1, 4)), [digest(8, 0, 0, 0)]);
    assert_eq!(ask(&mut node, part(2, 1, 2)), []);
    assert_eq!(node.member(&2).unwrap().record().version(), 9);
}

#[test]
fn metadata_is_set_removed_and_reported_by_key() {
    let mut node = node(1, 1, &[]);
    assert_eq!(node.set("rack", *b"r1"), Ok(true));
    assert_eq!(node.set("rack", *b"r1"), Ok(false), "the value is unchanged");
    assert_eq!(node.set("dc", *b"x"), Ok(true));
    assert!(node.remove("rack") && !node.remove("rack"));
    assert_eq!(node.set("name", *b"n"), Ok(true));
    let me = node.member(&1).unwrap();
    let mut all: Vec<_> = me.metadata().collect();
    all.sort_unstable();
    assert_eq!(all, [("dc", &b"x"[..]), ("name", b"n")]);
    assert_eq!((me.get("dc"), me.get("rack")), (Some(&b"x"[..]), None));
    assert_eq!(me.record().slots.len(), 2, "the freed slot is reused");

    let mut other = super::node(2, 1, &[]);
    let whole = delta_of(1, 1, (**me.record()).clone());
    assert_eq!(deliver(&mut other, 0, vec![whole]), [Event::Joined { id: 1 }]);
    node.set("dc", *b"y").unwrap();
    node.remove("name");
    node.set_address(7).unwrap();
    let later = Delta { after: 5, ..delta_of(1, 1, (**node.member(&1).unwrap().record()).clone()) };
    let keys = vec!["dc".into(), "name".into()];
    assert_eq!(
        deliver(&mut other, 0, vec![later]),
        [Event::AddressChanged { id: 1 }, Event::MetaChanged { id: 1, keys }]
    );
    let seen = other.member(&1).unwrap();
    assert_eq!((seen.get("dc"), seen.get("name"), *seen.address()), (Some(&b"y"[..]), None, 7));
}

#[test]
fn oversized_metadata_is_rejected_without_effect() {
    let mut node = node(1, 1, &[]);
    let before = node.member(&1).unwrap().record().clone();
    let error = node.set("k".repeat(129), *b"").unwrap_err();
    assert_eq!(std::format!("{error}"), "a key takes at most 128 bytes, not 129");
    let error = node.set("k", vec![0; 513]).unwrap_err();
    assert_eq!(std::format!("{error}"), "a value takes at most 512 bytes, not 513");
    assert_eq!(*node.member(&1).unwrap().record(), before);
    for key in 0..64 {
        assert_eq!(node.set(std::format!("{key}"), *b""), Ok(true));
    }
    let error = node.set("one more", *b"").unwrap_err();
    assert_eq!(std::format!("{error}"), "a member has at most 64 keys");
    assert_eq!(node.set("7", *b"x"), Ok(true), "existing keys can still be updated");
    let setup = Setup::new("i".repeat(64), address(1));
    assert!(Gossip::<std::string::String, u32>::new(Config::default(), setup, ms(0)).is_err());
}

#[test]
fn the_largest_entry_and_headers_fit_the_smallest_message() {
    let config = Config { message_bytes: 1200, ..Config::default() };
    let setup = Setup { incarnation: Incarnation(u64::MAX), ..Setup::new([7; 64], [8; 128]) };
    let mut node = Gossip::<[u8; 64], [u8; 128]>::new(config, setup, ms(0)).unwrap();
    node.set("k".repeat(128), vec![9; 512]).unwrap();
    let mut out = Vec::new();
    node.handle(ms(0), Input::Contact([9; 128]), &mut out);
    let Some(Effect::Send { message, .. }) = out.pop() else { panic!("expected a Syn") };
    assert_eq!(message.deltas[0].upto(), 2, "the whole record fits");
    let sealed = crate::Envelope::new(crate::ClusterTag::from(1)).with_key([1; 32]).seal(&message);
    assert!(sealed.len() <= 1200, "{} bytes", sealed.len());
}

#[test]
fn a_rumour_is_sent_a_fixed_number_of_times() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, (2..100).map(|id| delta(id, 1, 1, 1)).collect());
    let about_5 = |out: &Effects| {
        sent(out).iter().filter(|(_, it)| it.deltas.iter().any(|it| it.id == 5)).count()
    };
    let mut times = 0;
    for round in 1..30 {
        times += about_5(&run_to(&mut node, round * 200));
    }
    assert_eq!(times, node.retransmit_limit() as usize, "a fixed number of times");
    deliver(&mut node, 6000, vec![delta(5, 1, 1, 2)]);
    assert!(about_5(&run_to(&mut node, 6400)) > 0, "until it changes again");
}

#[test]
fn an_unresponsive_member_is_suspected_and_down_with_a_second_witness() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, (2..6).map(|id| delta(id, 1, 10, 1)).collect());
    for at in (0..1800).step_by(200) {
        run_to(&mut node, at);
        [2, 4, 5].into_iter().for_each(|id| drop(heard(&mut node, at, id, 11 + at / 200)));
    }
    assert_eq!((state(&node, 3), suspects(&node)), (Some(State::Up), vec![]));
    let mut out = run_to(&mut node, 2000);
    [2, 4, 5].into_iter().for_each(|id| drop(heard(&mut node, 2000, id, 30)));
    out.extend(run_to(&mut node, 2200));
    assert_eq!(events(&out), [changed(3, State::Up, State::Suspect)]);
    assert_eq!(suspects(&node), [3]);
    assert_eq!(
        deliver(&mut node, 2200, vec![accuser(2, 40, &[(3, 1, 10)])]),
        [changed(3, State::Suspect, State::Down)]
    );
    // Only a sufficiently higher heartbeat ends `Down`; withdrawing the suspicion does not.
    assert_eq!(deliver(&mut node, 2300, vec![accuser(2, 50, &[])]), []);
    assert_eq!(
        deliver(&mut node, 2300, vec![delta(3, 1, 14, 1)]),
        [],
        "this heartbeat may predate the failure"
    );
    assert_eq!(
        deliver(&mut node, 2300, vec![delta(3, 1, 15, 1)]),
        [changed(3, State::Down, State::Up)]
    );
    assert_eq!(suspects(&node), []);
}

/// Regression test: the halves of a 400-node cluster reconnected while older suspicions were still
/// spreading.
#[test]
fn a_member_marked_down_twice_still_recovers() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, vec![delta(2, 1, 10, 1), delta(3, 1, 10, 1), delta(4, 1, 10, 1)]);
    let accuse = |at| vec![accuser(2, at, &[(3, 1, at)]), accuser(4, at, &[(3, 1, at)])];
    deliver(&mut node, 0, accuse(10));
    assert_eq!(state(&node, 3), Some(State::Down));
    // One message carries both a refutation and newer suspicions that outweigh it.
    let mut all = vec![delta(3, 1, 20, 1)];
    all.extend(accuse(30));
    assert_eq!(deliver(&mut node, 0, all), []);
    deliver(&mut node, 0, vec![accuser(2, 40, &[]), accuser(4, 40, &[])]);
    assert_eq!(
        state(&node, 3),
        Some(State::Down),
        "withdrawn suspicions are no evidence of liveness"
    );
    assert_eq!(
        deliver(&mut node, 0, vec![delta(3, 1, 35, 1)]),
        [changed(3, State::Down, State::Up)]
    );
}

#[test]
fn a_suspicion_is_void_for_another_incarnation_or_a_higher_heartbeat() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, vec![delta(2, 1, 10, 1), delta(3, 2, 10, 1), delta(4, 1, 10, 1)]);
    let mut accuse = |heartbeat, accusation| {
        deliver(
            &mut node,
            0,
            vec![accuser(2, heartbeat, &[accusation]), accuser(4, heartbeat, &[accusation])],
        );
        state(&node, 3)
    };
    assert_eq!(accuse(20, (3, 1, 10)), Some(State::Up));
    assert_eq!(accuse(30, (3, 3, 10)), Some(State::Up));
    assert_eq!(accuse(40, (3, 2, 5)), Some(State::Up));
    assert_eq!(accuse(50, (3, 2, 6)), Some(State::Down));
}

#[test]
fn a_restarted_member_is_up_immediately_with_a_new_record() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, vec![delta(2, 1, 10, 1), delta(3, 1, 10, 6), delta(4, 1, 10, 1)]);
    deliver(&mut node, 0, vec![accuser(2, 20, &[(3, 1, 10)]), accuser(4, 20, &[(3, 1, 10)])]);
    assert_eq!(state(&node, 3), Some(State::Down));
    let back = [Event::Restarted { id: 3 }, changed(3, State::Down, State::Up)];
    assert_eq!(deliver(&mut node, 100, vec![delta(3, 2, 0, 2)]), back);
    let member = node.member(&3).unwrap();
    assert_eq!(
        (member.metadata().count(), member.heartbeat(), member.record().version()),
        (1, 0, 2)
    );
    assert_eq!(
        deliver(&mut node, 100, vec![delta(3, 1, 99, 9)]),
        [],
        "the old incarnation is ignored"
    );
}

#[test]
fn a_leave_is_announced_immediately_and_is_final() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, (2..30).map(|id| delta(id, 1, 1, 1)).collect());
    let mut out = Vec::new();
    node.handle(ms(0), Input::Leave, &mut out);
    assert_eq!(events(&out), [changed(1, State::Up, State::Left)]);
    assert_eq!(sent(&out).len(), 9);
    assert!(sent(&out).iter().all(|(_, it)| it.deltas[0].id == 1 && it.deltas[0].record.left));
    let heartbeat = node.member(&1).unwrap().heartbeat();
    assert!(!sent(&run_to(&mut node, 1000)).is_empty(), "the node keeps announcing its leave");
    assert_eq!(node.member(&1).unwrap().heartbeat(), heartbeat);
    out.clear();
    node.handle(ms(1000), Input::Leave, &mut out);
    assert_eq!(out, []);
    let of_successor = vec![delta(1, 2, 1, 1), accuser(2, 5, &[(1, 1, 99)])];
    assert_eq!(
        deliver(&mut node, 1000, of_successor),
        [],
        "a node that has left refutes neither its successor nor a suspicion"
    );
}

#[test]
fn failed_requests_trigger_a_probe_and_shorten_the_timeout() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, (2..200).map(|id| delta(id, 1, 1, 1)).collect());
    run_to(&mut node, 1000);
    let target = (2..200).find(|id| !node.watched().any(|it| it == id)).unwrap();
    let fail = |node: &mut Node, at, evidence| {
        let mut out = Vec::new();
        node.handle(ms(at), Input::Evidence { id: target, evidence }, &mut out);
        sent(&out).iter().map(|(to, message)| (*to, message.kind)).collect::<Vec<_>>()
    };
    assert_eq!(fail(&mut node, 1000, Evidence::Failed), [(target, MessageKind::Syn)]);
    assert_eq!(fail(&mut node, 1100, Evidence::Failed), [], "once");
    // All other watched members keep sending heartbeats.
    let mut at = 1000;
    while at < 1900 {
        at += 100;
        let others: Vec<u32> = node.watched().copied().filter(|id| *id != target).collect();
        others.into_iter().for_each(|id| drop(heard(&mut node, at, id, at)));
        let out = run_to(&mut node, at);
        assert!(at % 200 > 0 || sent(&out).iter().any(|(to, _)| *to == target), "watched at {at}");
        if at <= 1400 {
            assert_eq!(state(&node, target), Some(State::Up));
        }
    }
    assert_eq!((state(&node, target), suspects(&node)), (Some(State::Suspect), vec![target]));
    heard(&mut node, at, target, 99);
    assert_eq!((state(&node, target), suspects(&node)), (Some(State::Up), vec![]));
    fail(&mut node, at, Evidence::Failed);
    fail(&mut node, at, Evidence::Answered);
    run_to(&mut node, at + 700);
    assert_eq!(state(&node, target), Some(State::Up), "a response cancels earlier failures");
}

#[test]
fn a_late_round_extends_all_timeouts() {
    let mut node = node(1, 1, &[]);
    run_to(&mut node, 1000);
    deliver(&mut node, 1000, vec![delta(2, 1, 10, 1)]);
    run_to(&mut node, 1400);
    let mut out = Vec::new();
    node.handle_timeout(ms(61_000), &mut out);
    assert_eq!(events(&out), []);
    run_to(&mut node, 62_000);
    assert_eq!(state(&node, 2), Some(State::Up), "the pause does not count");
    run_to(&mut node, 70_000);
    assert_eq!(state(&node, 2), Some(State::Unreachable), "the timeout still expires later");
}

#[test]
fn an_isolated_node_publishes_no_suspicions() {
    let mut node = node(1, 1, &[]);
    deliver(&mut node, 0, (2..50).map(|id| delta(id, 1, 10, 1)).collect());
    run_to(&mut node, 3000);
    assert!(node.is_isolated());
    assert!((2..50).all(|id| state(&node, id) == Some(State::Unreachable)));
    assert_eq!(suspects(&node), [], "an isolated node publishes no suspicions");
    heard(&mut node, 3000, 7, 10);
    assert!(node.is_isolated(), "that message is old");
    heard(&mut node, 3000, 7, 11);
    assert!(!node.is_isolated());
    assert!((2..50).all(|id| state(&node, id) == Some(State::Up)));
    run_to(&mut node, 4000);
    assert_eq!(suspects(&node), []);
}

#[test]
fn a_partial_delta_of_a_changed_record_removes_no_key() {
    let mut node = node(1, 1, &[]);
    let piece = |versions: core::ops::RangeInclusive<u64>| {
        let mut record = Record::new(Incarnation(1), address(2));
        for version in versions.clone() {
            let key = std::format!("key {version}").into();
            let content = Content::Meta { key, value: vec![1].into() };
            record.set_slot(version as usize, crate::record::Slot { version, content });
        }
        record.version = *versions.end();
        delta_of(2, 10, record)
    };
    deliver(&mut node, 0, vec![piece(2..=4)]);
    // The first key has a later version, which comes in the next piece.
    deliver(&mut node, 100, vec![piece(3..=5)]);
    let held = node.member(&2).unwrap();
    for version in 2..=5 {
        assert!(held.record().get(&std::format!("key {version}")).is_some(), "{version}");
    }
}
