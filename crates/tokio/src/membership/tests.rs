//! Members on loopback, in virtual time. `cargo xtask acceptance gossip` has several machines.
//!
//! Each test has keys of its own, so that clusters stay apart if a freed port is used again.

use super::*;

const PATIENCE: Duration = Duration::from_secs(3600);

async fn join(name: &str, seeds: &[SocketAddr], key: u8) -> Membership {
    Membership::join(name, "127.0.0.1:0".parse().unwrap(), seeds, [key; 32]).await.unwrap()
}

async fn wait_for(observer: &mut Membership, name: &str, condition: fn(&Member) -> bool) {
    while !observer.member(name).is_some_and(|member| condition(&member)) {
        timeout(PATIENCE, observer.next_event()).await.unwrap().unwrap();
    }
}

async fn wait_for_problem(observer: &Membership, condition: impl Fn(&Problem) -> bool) {
    let polling = async {
        while !observer.problems().iter().any(&condition) {
            sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(PATIENCE, polling).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn members_see_metadata_a_crash_a_restart_and_a_leave_but_no_stranger() {
    let mut a = join("a", &[], 1).await;
    let seeds = [a.address()];
    let _stranger = join("stranger", &seeds, 2).await;
    let mut b = join("b", &seeds, 1).await;
    let c = join("c", &seeds, 1).await;
    c.set("role", "cache").unwrap();
    wait_for(&mut b, "c", |member| member.get("role") == Some(b"cache")).await;
    assert!(c.remove("role"));
    wait_for(&mut b, "c", |member| member.metadata.is_empty()).await;

    // The port stays ours, so that no other program gets the datagrams.
    let _crashed = Arc::clone(&c.node);
    drop(c);
    wait_for(&mut a, "c", |member| member.state == State::Down).await;
    let c = join("c", &seeds, 1).await;
    wait_for(&mut a, "c", |member| member.state == State::Up).await;
    c.leave().await;
    wait_for(&mut a, "c", |member| member.state == State::Left).await;
    let names: Vec<_> = a.members().into_iter().map(|member| member.name).collect();
    assert_eq!(names, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn members_on_a_wildcard_find_a_seed_by_name_and_advertise_a_real_address() {
    let on_wildcard = |name| Membership::builder(name, [3; 32]).bind("0.0.0.0:0");
    let a = on_wildcard("a").join().await.unwrap();
    let seed = format!("localhost:{}", a.address().port());
    let b = on_wildcard("b").seed(&seed).join().await.unwrap();
    let c = on_wildcard("c").seed(&seed).advertise("localhost:0").join().await.unwrap();
    let members = b.wait_until(PATIENCE, |members| members.len() == 3).await.unwrap();
    let addresses: Vec<_> = members.iter().map(|member| member.address).collect();
    assert_eq!(addresses, [a.address(), b.address(), c.address()]);
    assert!(addresses.iter().all(|address| address.ip().is_loopback() && address.port() != 0));
}

#[tokio::test(start_paused = true)]
async fn both_sides_report_a_wrong_key() {
    let a = join("a", &[], 4).await;
    let b = join("b", &[a.address()], 5).await;
    wait_for_problem(&a, |problem| *problem == Problem::WrongKey { peer: b.address() }).await;
    wait_for_problem(&b, |problem| *problem == Problem::WrongKey { peer: a.address() }).await;
    let error = b.wait_until(Duration::ZERO, |members| members.len() > 1).await.unwrap_err();
    let expected = format!("; {} has another key", a.address());
    assert!(error.to_string().contains(&expected), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_seed_and_one_without_a_usable_address_are_reported() {
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let peer = silent.local_addr().unwrap();
    let builder = Membership::builder("a", [6; 32]).seed(peer);
    let a = builder.seed(format!("[::1]:{}", peer.port())).join().await.unwrap();
    wait_for_problem(&a, |problem| *problem == Problem::Silent { peer }).await;
    wait_for_problem(&a, |problem| problem.to_string().contains("no IPv4 address")).await;
}

#[tokio::test(start_paused = true)]
async fn clones_share_one_member_until_one_of_them_leaves() {
    let original = join("a", &[], 7).await;
    let a = original.clone();
    drop(original);
    let mut listener = a.clone();
    let events = tokio::spawn(async move {
        let first = listener.next_event().await.unwrap();
        while listener.next_event().await.is_ok() {}
        (first, listener.next_event().await)
    });
    let waiter = a.clone();
    let waiting = tokio::spawn(async move { waiter.wait_until(Duration::MAX, |_| false).await });

    let b = join("b", &[a.address()], 7).await;
    b.set("role", "cache").unwrap();
    let is_cache = |member: &Member| member.text("role") == Some("cache");
    a.wait_until(PATIENCE, |members| members.iter().any(is_cache)).await.unwrap();
    // The port stays ours, so that no other program gets the datagrams.
    let _left = Arc::clone(&a.node);
    a.leave().await;
    let (first, last) = events.await.unwrap();
    assert_eq!(first, Event::Joined { id: "b".into() });
    assert!(matches!(last, Err(MembershipError::Left)));
    assert!(matches!(waiting.await.unwrap(), Err(MembershipError::Left)));
}

#[tokio::test]
async fn a_taken_port_a_malformed_seed_or_an_advertised_wildcard_is_refused() {
    let a = join("a", &[], 8).await;
    let error = Membership::join("b", a.address(), &[], [8; 32]).await.unwrap_err();
    assert!(matches!(error, MembershipError::Bind(..)), "{error}");

    let b = || Membership::builder("b", [8; 32]);
    let malformed = ["localhost", "localhost:65536", ":1", "udp://localhost:1", "a:1,b:2"];
    for builder in malformed
        .map(|seed| b().seed(seed))
        .into_iter()
        .chain([b().advertise("0.0.0.0:1"), b().bind("127.0.0.1")])
    {
        let error = builder.join().await.unwrap_err();
        assert!(matches!(error, MembershipError::Address(..)), "{error}");
    }
}
