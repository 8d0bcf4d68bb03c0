//! What the memcached port has beyond the replies that `differential` compares.

use std::io::Write;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

#[cfg(feature = "slow")]
use super::packet::{Binary, FLUSH, GET, LIST_MECHANISMS, LOG_IN, Packet, SET, STAT};
use super::{SHARED, Text, connect, start};
use crate::harness::{Secrets, wait_for};
use crate::redis::harness::{Value, words};

#[test]
fn an_item_is_a_string_for_the_other_protocols() {
    let cluster = SHARED.get();
    let mut text = Text::connect(cluster.node("n1").memcached());
    let mut redis = connect(cluster.node("n2"), 0);
    assert_eq!(text.run("set item 7 1000 2|41|incr item 1"), "STORED|42");
    assert_eq!(redis.run("GET item"), Value::bulk("42"));
    assert!((900..=1000).contains(&redis.run("TTL item").integer()));
    assert_eq!(cluster.run("n2", &words("get item -k db0")).trim(), "42");
    assert_eq!(redis.run("PERSIST item"), Value::Integer(1));
    assert_eq!(text.run("mg item f t v"), "VA 2 f7 t-1|42");

    redis.pipeline(&["SET item plain", "RPUSH list a"]);
    assert_eq!(text.run("get item list"), "VALUE item 0 5|plain|END");
    assert_eq!(text.run("set list 0 0 1|b"), "STORED");
    assert_eq!(redis.run("GET list"), Value::bulk("b"));
}

#[test]
fn a_cas_value_holds_on_every_node_and_outlasts_a_touch() {
    let cluster = SHARED.get();
    let [mut one, mut other] =
        ["n1", "n2"].map(|name| Text::connect(cluster.node(name).memcached()));
    let reply = one.run("ms guarded 1 c|a");
    let swap = format!("cas guarded 0 0 1 {}|b", reply.strip_prefix("HD c").unwrap());
    assert_eq!(other.run(&format!("touch guarded 1000|{swap}")), "TOUCHED|STORED");
    assert_eq!(one.run(&swap), "EXISTS");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_binary_client_shares_the_items_and_statistics() {
    let cluster = SHARED.get();
    let mut binary = Binary::connect(cluster.node("n1").memcached());
    let set = Packet { opaque: 7, ..Packet::new(SET, "greeting", "hello") };
    let [stored] = binary.run(&set).try_into().unwrap();
    assert_eq!((stored.opcode, stored.status, stored.opaque), (SET, 0, 7));
    assert_eq!(binary.ask(GET, "greeting", ""), (0, "hello".into()));
    let read = Text::connect(cluster.node("n2").memcached()).run("mg greeting c v");
    assert_eq!(read, format!("VA 5 c{}|hello", stored.cas));

    let fields = binary.run(&Packet::new(STAT, "", ""));
    assert!(fields.iter().any(|field| field.key == b"curr_items"));
    assert!(fields.last().unwrap().key.is_empty());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn without_users_a_first_set_is_stored_or_refused() {
    let cluster = SHARED.get();
    let first = |key: &str, value: &str| {
        let commands = format!("set {key} 0 0 {}|{value}|mg {key} v", value.len());
        Text::connect(cluster.node("n1").memcached()).run(&commands)
    };
    assert_eq!(first("note", "see kvt_1"), "STORED|VA 9|see kvt_1");
    let login = format!("shop kvt_{}_{}", "1".repeat(16), "2".repeat(64));
    assert!(first("auth", &login).starts_with("CLIENT_ERROR authentication failure"));
    assert_eq!(Text::connect(cluster.node("n1").memcached()).run("mg auth"), "EN");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_quiet_increment_returns_the_number_that_it_creates() {
    let cluster = SHARED.get();
    let mut text = Text::connect(cluster.node("n1").memcached());
    assert_eq!(text.run("ma created N0 J7 v q|ma created N0 v q|mg created v"), "VA 1|7|VA 1|8");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn after_a_pause_a_closed_connection_runs_only_its_quiet_commands() {
    let mut cluster = start(1, &[]);
    let [mut patient, mut gone] = [(); 2].map(|()| Text::connect(cluster.node("n1").memcached()));
    for client in [&mut patient, &mut gone] {
        wait_for("the port takes writes", || {
            Some(client.run("set ready 0 0 1|a")).filter(|reply| reply == "STORED")
        });
    }

    cluster.node_mut("n1").process().signal(Signal::STOP);
    patient.0.get_mut().write_all(b"set patient 0 0 1\r\nb\r\n").unwrap();
    let commands = "set gone 0 0 1|c|set quiet 0 0 1 noreply|1|set gone 0 0 1|c|flush_all|\
                    delete ready noreply|ma quiet q|";
    gone.0.get_mut().write_all(commands.replace('|', "\r\n").as_bytes()).unwrap();
    drop(gone);
    thread::sleep(Duration::from_millis(1100));
    cluster.node_mut("n1").process().signal(Signal::CONT);

    wait_for("the closed connection has ended", || {
        let open = cluster.node("n1").metric_with("kvorum_connections", "memcached");
        (open == Some(1.0)).then_some(())
    });
    assert_eq!(
        patient.run("get patient gone ready quiet"),
        "STORED|VALUE patient 0 1|b|VALUE quiet 0 1|2|END"
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_first_set_logs_in_and_rights_apply() {
    let secrets = Secrets::new();
    let cluster = start(1, &secrets.node_flags());
    let kvctl = |line| cluster.run("n1", &secrets.as_admin(&words(line)));
    kvctl("user create root --admin");
    let writer = kvctl("user create shop --write memcached");
    let reader = kvctl("user create report --read memcached");
    kvctl("user revoke anonymous --admin");
    let connect = || Text::connect(cluster.node("n1").memcached());
    let log_in = |user: &str, token: &str| {
        let credentials = format!("{user} {}", token.trim());
        format!("set auth 0 0 {}|{credentials}", credentials.len())
    };
    wait_for("anonymous has no rights", || {
        Some(connect().run("get key")).filter(|reply| reply.starts_with("CLIENT_ERROR"))
    });
    assert!(connect().run(&log_in("shop", &reader)).starts_with("CLIENT_ERROR"));

    let mut shop = connect();
    assert_eq!(shop.run(&log_in("shop", &writer)), "STORED");
    assert_eq!(shop.run("set key 0 0 1|a|get auth"), "STORED|END");
    let mut report = connect();
    assert_eq!(report.run(&log_in("report", &reader)), "STORED");
    for write in ["delete key", "gat -1 key", "mg other N30", "flush_all"] {
        assert!(report.run(write).starts_with("CLIENT_ERROR"), "{write}");
    }
    assert_eq!(report.run("get key"), "VALUE key 0 1|a|END");

    const REFUSED: u16 = 0x20;
    let mut binary = Binary::connect(cluster.node("n1").memcached());
    let plain = |user: &str, token: &str| format!("\0{user}\0{}", token.trim());
    assert_eq!(binary.ask(LIST_MECHANISMS, "", ""), (0, "PLAIN".into()));
    assert_eq!(binary.ask(GET, "key", "").0, REFUSED);
    assert_eq!(binary.ask(LOG_IN, "PLAIN", &plain("report", &reader)).0, 0);
    assert_eq!(binary.ask(GET, "key", ""), (0, "a".into()));
    assert_eq!(binary.ask(SET, "key", "b").0, REFUSED);
    assert_eq!(binary.ask(FLUSH, "", "").0, REFUSED);
    assert_eq!(binary.ask(LOG_IN, "PLAIN", &plain("shop", &reader)).0, REFUSED);
    assert_eq!(binary.ask(GET, "key", "").0, REFUSED);
    assert_eq!(binary.ask(LOG_IN, "PLAIN", &plain("shop", &writer)).0, 0);
    assert_eq!(binary.ask(SET, "key", "b").0, 0);
}
