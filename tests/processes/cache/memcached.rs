//! What the memcached port has beyond the replies that `differential` compares.

use std::io::{Read, Write};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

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

#[test]
fn a_binary_client_is_told_to_use_the_text_protocol() {
    let cluster = SHARED.get();
    let Text(mut stream) = Text::connect(cluster.node("n1").memcached());
    let mut request = [0; 24];
    request[0] = 0x80;
    stream.get_mut().write_all(&request).unwrap();
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).unwrap();
    assert_eq!(reply[0], 0x81);
    assert_eq!(usize::from(reply[11]), reply.len() - 24);
    assert!(String::from_utf8_lossy(&reply).contains("text"));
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
}
