//! Tests of changes to users and the security policy.

use core::net::IpAddr;

use kvorum_auth::{ANONYMOUS, Access, Change, RateLimits, Rights, Security, Token};

use super::super::*;
use super::bench::*;
use super::layout_requests::{ask, layout};

pub(super) fn three_nodes() -> Bench {
    let mut bench = Bench::default();
    for config in [founder(1, 3), new_node(2), new_node(3)] {
        bench.start(config);
    }
    bench.run(seconds(10));
    bench
}

pub(super) fn create_root(seed: u8) -> Change {
    let token = Some(Token::from_random([seed; 32]).record(WALL, None));
    let (rights, limits) = (Rights::all(), RateLimits::default());
    Change::CreateUser { name: "root".into(), rights, limits, token }
}

/// Requests a change through node `n`, and waits for its outcome.
fn change(bench: &mut Bench, n: u64, request: impl Into<SecurityRequest>) -> ChangeOutcome {
    let ticket = bench.now().unix_ms;
    bench.change_security(n, ticket, request.into());
    bench.run(seconds(7));
    bench.at(n).outcomes.remove(&ticket).expect("the change has completed")
}

fn accepts(bench: &mut Bench, n: u64, seed: u8) -> bool {
    let token = Token::from_random([seed; 32]);
    bench.at(n).view().catalog.security().authenticate(&token, WALL).is_ok()
}

#[test]
fn of_two_concurrent_creations_only_the_one_whose_token_works_succeeds() {
    let mut bench = three_nodes();
    bench.loses = Some(|body| matches!(body, ControlBody::Vote { .. }));
    for n in [1, 2] {
        bench.change_security(n, 1, create_root(n as u8).into());
    }
    bench.run(seconds(1));
    bench.loses = None;
    bench.run(seconds(3));
    let succeeded = [1, 2].map(|n| bench.at(n).outcomes[&1].is_ok());
    assert_ne!(succeeded[0], succeeded[1]);
    for n in 1..=3 {
        assert_eq!([1, 2].map(|seed| accepts(&mut bench, n, seed)), succeeded, "on n{n}");
    }
}

#[test]
fn an_indeterminate_change_is_applied_at_most_once_and_can_be_repeated() {
    let mut bench = three_nodes();
    bench.loses = Some(|body| {
        matches!(body, ControlBody::AskVote { request: crate::VoteRequest::Accept { .. }, .. })
    });
    let error = change(&mut bench, 1, create_root(1)).unwrap_err();
    assert_eq!(error.kind, ChangeErrorKind::Indeterminate, "{error:?}");
    bench.loses = None;
    let version = change(&mut bench, 2, create_root(1)).unwrap().version;
    assert_eq!(change(&mut bench, 3, create_root(1)).unwrap().version, version);
    let id = Token::from_random([1; 32]).id();
    change(&mut bench, 3, Change::RevokeToken { id }).unwrap();
    bench.run(seconds(10));
    assert!((1..=3).all(|n| !accepts(&mut bench, n, 1)));
}

#[test]
fn users_survive_a_forced_recovery() {
    let mut bench = three_nodes();
    change(&mut bench, 1, create_root(1)).unwrap();
    bench.kill(1);
    bench.kill(2);
    bench.run(seconds(30));
    let before = bench.at(3).view().catalog.version();
    let warning = bench.recover(3, false).unwrap_err();
    assert!(warning.contains("revoked tokens"), "{warning}");
    bench.recover(3, true).unwrap();
    bench.run(seconds(1));
    assert!(bench.at(3).view().catalog.version() > before && accepts(&mut bench, 3, 1));
}

#[test]
fn require_names_members_without_a_certificate_and_clients_of_other_members() {
    let mut bench = three_nodes();
    change(&mut bench, 1, create_root(1)).unwrap();
    change(&mut bench, 1, Change::RequirePeerTls).unwrap();
    let forced = SecurityRequest { is_forced: true, ..Change::Require.into() };
    let clients: Vec<IpAddr> = (1..=7).map(|host| [192, 0, 2, host].into()).collect();
    bench.input(1, ControlInput::InsecureClients(Vec::new()));
    bench.input(2, ControlInput::InsecureClients(clients));
    bench.run(seconds(3));
    let error = change(&mut bench, 1, forced.clone()).unwrap_err();
    assert!(error.message.contains("no certificate is known for n3,"), "{error:?}");

    bench.input(3, ControlInput::InsecureClients(Vec::new()));
    bench.run(seconds(3));
    let error = change(&mut bench, 1, Change::Require).unwrap_err();
    assert_eq!(error.kind, ChangeErrorKind::Refused);
    assert!(error.message.contains("active on n2 (from 192.0.2.1, "), "{error:?}");
    assert!(error.message.contains("192.0.2.5, 2 more);"), "{error:?}");
    change(&mut bench, 1, forced).unwrap();
    assert!(bench.at(3).view().catalog.security().policy().clients_need_tls());
    change(&mut bench, 1, Change::Require).expect("it is a no-op, whoever was active");

    change(&mut bench, 1, Change::Relax { restores_anonymous: true }).unwrap();
    bench.input(2, ControlInput::InsecureClients(Vec::new()));
    bench.run(seconds(3));
    change(&mut bench, 1, Change::Require).unwrap();
}

#[test]
fn a_node_that_has_missed_a_revocation_makes_no_change_for_the_revoked_token() {
    let mut bench = three_nodes();
    change(&mut bench, 1, create_root(1)).unwrap();
    let id = Token::from_random([1; 32]).id();
    let paused = bench.kill(3);
    bench.change_security(1, 1, Change::RevokeToken { id }.into());
    bench.run(seconds(1));
    bench.resume(3, paused);
    assert!(accepts(&mut bench, 3, 1) && !accepts(&mut bench, 1, 1));

    let token = Token::from_random([2; 32]).record(WALL, None);
    let revoked = Requester::new("root".into(), Some(id), vec![]);
    bench.change_as(3, 2, Change::CreateToken { name: "root".into(), token }, revoked);
    bench.run(seconds(7));
    let error = bench.at(3).outcomes.remove(&2).unwrap().unwrap_err();
    assert!(error.message.contains("`root` has lost the token or the right"), "{error:?}");
    assert!((1..=3).all(|n| !accepts(&mut bench, n, 2)));
}

#[test]
fn a_change_needs_the_right_that_its_requester_names() {
    let mut bench = three_nodes();
    let rights = Rights::default().with_grant(Access::Manage, "app-*".parse().unwrap());
    let limits = RateLimits::default();
    let create = Change::CreateUser { name: "shop".into(), rights, limits, token: None };
    change(&mut bench, 1, create).unwrap();
    let cases = [
        ("anonymous", &[][..], true),
        ("shop", &["app-1", "app-2"], true),
        ("shop", &["app-1", "billing"], false),
        ("shop", &[], false),
        ("dropped", &["app-1"], false),
    ];
    for (ticket, (user, keyspaces, is_allowed)) in (1..).zip(cases) {
        let change = Change::Audit { keyspaces: "*".parse().unwrap(), is_on: true };
        let keyspaces = keyspaces.iter().map(|name| Arc::from(*name)).collect();
        bench.change_as(1, ticket, change, Requester::new(user.into(), None, keyspaces));
        bench.run(seconds(2));
        assert_eq!(bench.at(1).outcomes[&ticket].is_ok(), is_allowed, "case {ticket}");
    }
}

#[test]
fn a_cluster_that_is_bootstrapped_closed_is_closed_in_its_first_state() {
    let mut bench = Bench::default();
    bench.offers_tls = true;
    for n in 1..=3 {
        let seeds = (1..=3).map(address).collect();
        bench.start(ControlConfig { seeds, bootstraps_closed: true, ..new_node(n) });
    }
    bench.run(seconds(10));
    for n in 1..=3 {
        assert!(bench.at(n).control.is_ready());
        for view in bench.at(n).views.iter().filter(|view| view.layout.is_some()) {
            assert_eq!(**view.catalog.security(), Security::closed());
        }
    }
}

/// A cluster without a key, whose clients need tokens.
fn with_tokens_only() -> Bench {
    let mut bench = three_nodes();
    change(&mut bench, 1, create_root(1)).unwrap();
    let revoke = Change::Revoke { name: ANONYMOUS.into(), rights: Rights::all() };
    change(&mut bench, 1, revoke).unwrap();
    bench
}

fn start_joiner(bench: &mut Bench, n: u64, name: &str) {
    let config = new_node(n);
    let meta = MemberMeta { joins: true, name: name.into(), ..config.meta.clone() };
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(15));
}

#[test]
fn where_clients_need_tokens_a_node_joins_only_with_a_key_or_through_an_admin() {
    let mut bench = with_tokens_only();
    start_joiner(&mut bench, 4, "n4");
    assert_eq!(layout(&mut bench, 1).index_of(NodeId(4)), None);
    let why = bench.at(4).control.not_admitted_because().unwrap();
    assert!(why.contains("`kvctl node add n4`"), "{why}");

    bench.offers_tls = true;
    start_joiner(&mut bench, 5, "n5");
    assert!(layout(&mut bench, 1).index_of(NodeId(5)).is_some());
    assert_eq!(layout(&mut bench, 1).index_of(NodeId(4)), None, "it does not join along");

    ask(&mut bench, 1, NodeChange::Add { name: "n4".into(), weight: None }).unwrap();
    assert!(layout(&mut bench, 1).index_of(NodeId(4)).is_some());
}

#[test]
fn where_clients_need_tokens_a_name_alone_takes_over_no_member() {
    let mut bench = with_tokens_only();
    bench.kill(3);
    bench.run(seconds(30));
    start_joiner(&mut bench, 4, "n3");
    assert_eq!(bench.at(4).taken_over, None);
    let why = bench.at(4).control.not_admitted_because().unwrap();
    assert!(why.contains("`kvctl node remove --lost n3`"), "{why}");

    ask(&mut bench, 1, NodeChange::Remove { name: "n3".into(), is_forced: false }).unwrap();
    ask(&mut bench, 2, NodeChange::Add { name: "n3".into(), weight: None }).unwrap();
    assert!(layout(&mut bench, 1).index_of(NodeId(4)).is_some());
}
