//! The life of a connection: its commands and state, bad input, and the ways in which it ends.

use std::net::Shutdown;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::harness::{Raw, Value, request, start, start_keyed};
use super::pipelines::ready;
use crate::harness::{Cluster, wait_for};

const CHANNEL: &str = "news";

#[test]
fn a_connection_follows_the_protocol() {
    let cluster = start(1, &[]);
    let node = cluster.node("n1");
    ready(&node.redis);
    hello_select_and_reset_change_the_state(&node.redis);
    a_transaction_queues_local_commands_and_aborts_after_an_error(&node.redis);
    a_subscription_restricts_commands_only_in_resp2(&node.redis);
    malformed_input_ends_the_connection_after_the_earlier_replies(&node.redis);

    let mut client = Raw::connect(&node.redis);
    cluster.run("n1", &["keyspace", "create", "db9", "--mode", "strong", "--placement", "key"]);
    client.run("SELECT 9");
    let metric = "kvorum_redis_unsupported_commands_total";
    for (command, label) in [
        ("BLPOP list 0", "blpop"),
        ("XADD stream * a 1", "xadd"),
        ("SMOVE a b member", "smove"),
        ("FROBNICATE", "unknown"),
    ] {
        let count = || node.metric_with(metric, &format!("\"{label}\"")).unwrap_or(0.0);
        let before = count();
        client.run(command).assert_error(if label == "unknown" { label } else { "supported" });
        assert_eq!(count(), before + 1.0, "{command}");
    }
    let status = cluster.kvctl("n1", &["status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains("BLPOP"), "{status:?}");

    client.run("SELECT 0");
    let mut victim = Raw::connect(&node.redis);
    let id = victim.run("CLIENT ID").integer();
    assert_eq!(client.run(&format!("CLIENT KILL ID {id}")), Value::Integer(1));
    assert!(victim.is_closed());
    client.send_bytes(b"QUIT\r\nSET after-quit 1\r\n");
    assert_eq!(client.read(), Value::ok());
    assert!(client.is_closed());
    assert!(Raw::connect(&node.redis).run("GET after-quit").is_null());

    once_there_are_users_a_wrong_token_is_not_anonymous(&cluster);
}

fn once_there_are_users_a_wrong_token_is_not_anonymous(cluster: &Cluster) {
    let address = &cluster.node("n1").redis;
    let token = cluster.run("n1", &["user", "create", "root", "--admin"]).trim().to_owned();
    let mut anonymous = Raw::connect(address);
    let replies = anonymous.pipeline(&["PING", "AUTH old", "GET k", "HELLO 3", "RESET", "GET k"]);
    replies[1].assert_error("WRONGPASS");
    replies[2].assert_error("NOAUTH Authentication required.");
    replies[3].assert_error("NOAUTH HELLO must be called");
    assert!(replies[5].is_null());
    assert!(cluster.run("n1", &["security", "status"]).contains("127.0.0.1"));

    cluster.run("n1", &["user", "revoke", "anonymous", "--admin"]);
    assert!(anonymous.is_closed());
    let mut client = Raw::connect(address);
    let value = "v".repeat(100_000);
    client.call(&["ECHO", &value]).assert_error("too large");
    let replies =
        client.pipeline(&[format!("AUTH {token}"), "AUTH old".into(), format!("ECHO {value}")]);
    replies[1].assert_error("WRONGPASS");
    assert_eq!(replies[2], Value::bulk(value));
}

fn hello_select_and_reset_change_the_state(address: &str) {
    let mut client = Raw::connect(address);
    for (command, error) in [
        ("HELLO 4", "NOPROTO"),
        ("HELLO x", "ERR Protocol version is not an integer"),
        ("HELLO 3 SETNAME", "ERR Syntax error in HELLO option 'SETNAME'"),
        ("SELECT 16", "ERR DB index is out of range"),
        ("AUTH a b c", "ERR syntax error"),
        ("AUTH old", "ERR AUTH <password> called without any password configured"),
        ("AUTH app old", "WRONGPASS"),
        ("HELLO 3 AUTH app old", "WRONGPASS"),
        ("GET", "ERR wrong number of arguments for 'get' command"),
    ] {
        client.run(command).assert_error(error);
    }
    // As in a Redis without passwords, those failures leave the client logged in, and the user
    // `default` takes any password.
    assert!(client.run("GET none").is_null());
    assert_eq!(client.run("AUTH default old"), Value::ok());
    let replies =
        client.pipeline(&["GET none", "HELLO 3 AUTH default old SETNAME web", "GET none"]);
    assert!(matches!(replies[..], [Value::NullBulk, Value::Map(_), Value::Null]), "{replies:?}");
    assert_eq!(client.run("CLIENT GETNAME"), Value::bulk("web"));

    client.pipeline(&["SET home 0", "SELECT 15", "MULTI"]);
    let replies = client.pipeline(&["RESET", "CLIENT GETNAME", "GET home"]);
    assert_eq!(replies, [Value::status("RESET"), Value::NullBulk, Value::bulk("0")]);
}

fn a_transaction_queues_local_commands_and_aborts_after_an_error(address: &str) {
    let mut client = Raw::connect(address);
    let commands = ["MULTI", "PING", "SET t 0", "GET t", "SELECT 2", "ECHO x", "EXEC", "GET t"];
    let replies = client.pipeline(&commands);
    assert_eq!(replies[1..6], vec![Value::status("QUEUED"); 5]);
    let results =
        [Value::status("PONG"), Value::ok(), Value::bulk("0"), Value::ok(), Value::bulk("x")];
    assert_eq!(replies[6..], [Value::Array(results.into()), Value::NullBulk]);

    for bad in ["GET", "FROBNICATE", "PFDEBUG places", "AUTH token"] {
        let replies = client.pipeline(&["MULTI", "SET t 2", bad, "SELECT 0", "EXEC", "GET t"]);
        replies[2].assert_error("ERR");
        replies[4].assert_error("EXECABORT");
        assert!(replies[5].is_null(), "{bad}");
    }
    let replies = client.pipeline(&["MULTI", "MULTI", "WATCH t", "EXEC", "EXEC", "DISCARD"]);
    replies[1].assert_error("can not be nested");
    replies[2].assert_error("WATCH inside MULTI");
    assert_eq!(replies[3], Value::Array(Vec::new()));
    replies[4].assert_error("EXEC without MULTI");
    replies[5].assert_error("DISCARD without MULTI");

    client.run("MULTI");
    let value = vec![b'v'; 1 << 20];
    let replies: Vec<_> = (0..65).map(|_| client.call(&[&b"SET"[..], b"t", &value])).collect();
    replies[64].assert_error("the transaction exceeds the limit");
    client.run("EXEC").assert_error("EXECABORT");

    let replies =
        client.pipeline(&["SELECT 0", "WATCH t", "AUTH default old", "MULTI", "DEL t", "EXEC"]);
    assert_eq!(replies[5], Value::NullArray, "a watch must not be dropped silently");
}

fn a_subscription_restricts_commands_only_in_resp2(address: &str) {
    let mut client = Raw::connect(address);
    let confirmation =
        |kind: &str, count| vec![Value::bulk(kind), Value::bulk(CHANNEL), Value::Integer(count)];
    let subscribe = format!("SUBSCRIBE {CHANNEL}");
    assert_eq!(client.run(&subscribe), Value::Array(confirmation("subscribe", 1)));
    assert_eq!(client.run("PING"), Value::bulks(&["pong", ""]));
    client.run("GET k").assert_error("ERR Can't execute 'get'");
    assert_eq!(client.run("UNSUBSCRIBE other other").items()[2], Value::Integer(1));
    assert_eq!(client.read().items()[1], Value::bulk("other"));
    assert_eq!(client.run("UNSUBSCRIBE"), Value::Array(confirmation("unsubscribe", 0)));
    assert_eq!(client.run("PING"), Value::status("PONG"));

    let mut client = Raw::resp3(address);
    assert_eq!(client.run(&subscribe), Value::Push(confirmation("subscribe", 1)));
    assert_eq!(client.pipeline(&["PING", "GET k"]), [Value::status("PONG"), Value::Null]);
}

fn malformed_input_ends_the_connection_after_the_earlier_replies(address: &str) {
    for (input, error) in [
        ("*x\r\n", "invalid multibulk length"),
        ("*1\r\n:1\r\n", "expected '$', got ':'"),
        ("GET \"open\r\n", "unbalanced quotes"),
        ("POST / HTTP/1.1\r\n", "does not speak HTTP"),
    ] {
        let mut client = Raw::connect(address);
        client.send_bytes(format!("set inline \"a b\"\n\r\n{input}DEL inline\r\n").as_bytes());
        assert_eq!(client.read(), Value::ok());
        client.read().assert_error(error);
        assert!(client.is_closed());
    }
    // A request that is only too large leaves the connection usable.
    let mut client = Raw::connect(address);
    client.call(&[&b"SET"[..], b"inline", &vec![0; 66 << 20]]).assert_error("too large");
    assert_eq!(client.run("GET inline"), Value::bulk("a b"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn after_a_stall_a_closed_connection_runs_only_the_commands_without_a_reply() {
    let mut cluster = start(1, &[]);
    let address = cluster.node("n1").redis.clone();
    let mut patient = ready(&address);
    let mut gone = ready(&address);
    let mut bulky = ready(&address);

    pause(&mut cluster, &["n1"]);
    patient.send(&["SET", "patient", "1"]);
    gone.send(&["SET", "gone", "1"]);
    // More than one read takes, so that the close is not seen together with the first command.
    bulky.send_bytes(&request(&["SET", "bulky", &"v".repeat(1000)]).repeat(400));
    let mut queued = Raw::connect(&address);
    queued.send(&["SET", "queued", "1"]);
    let mut half_closed = Raw::connect(&address);
    half_closed.send(&["SET", "half-closed", "1"]);
    half_closed.socket().shutdown(Shutdown::Write).unwrap();
    // The commands without a reply come after more than one read takes, too.
    bulky.send_bytes(b"CLIENT REPLY SKIP\r\nINCR silent\r\nCLIENT REPLY OFF\r\nINCR silent\r\n");
    drop((gone, bulky, queued));
    thread::sleep(Duration::from_millis(500));
    resume(&mut cluster, &["n1"]);

    assert_eq!(patient.read(), Value::ok());
    half_closed.read().assert_error("TRYAGAIN the command was not run");
    drop(half_closed);
    wait_for("the closed connections have ended", || {
        (cluster.node("n1").metric("kvorum_redis_connections") == 1.0).then_some(())
    });
    let values = patient.run("MGET gone bulky queued half-closed");
    assert_eq!(values.items(), vec![Value::NullBulk; 4]);
    assert_eq!(patient.run("GET silent"), Value::bulk("2"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn commands_behind_a_stuck_one_do_not_run_once_the_client_has_closed_or_the_node_stops() {
    let mut cluster = start_keyed(3, &[]);
    let address = cluster.node("n1").redis.clone();
    let mut client = ready(&address);
    assert_eq!(client.run("SET lock me"), Value::ok());
    let mut observer = ready(&cluster.node("n2").redis);
    // Without a majority, the write is stuck.
    let get_stuck = |cluster: &mut Cluster, client: &mut Raw| {
        let deletes = |cluster: &Cluster| {
            cluster.node("n1").metric_with("kvorum_redis_commands_total", "\"del\"")
        };
        let before = deletes(cluster);
        pause(cluster, &["n2", "n3"]);
        client.send_bytes(b"INCR begun\r\nDEL lock\r\n");
        wait_for("both commands have arrived", || (deletes(cluster) != before).then_some(()));
    };

    get_stuck(&mut cluster, &mut client);
    client.socket().shutdown(Shutdown::Write).unwrap();
    thread::sleep(Duration::from_millis(1100));
    resume(&mut cluster, &["n2", "n3"]);
    let replies: Vec<_> = std::iter::from_fn(|| client.try_read().ok()).collect();
    // There are none if the node has stalled as well.
    if let Some(last) = replies.last() {
        last.assert_error("TRYAGAIN the command was not run");
    }

    cluster.wait_until_up(3);
    let mut client = ready(&address);
    let mut idle = Raw::connect(&address);
    assert_eq!(idle.pipeline(&["PING", "RESET"])[0], Value::status("PONG"));
    let before = client.run("INCR begun").integer();
    get_stuck(&mut cluster, &mut client);
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(idle.is_closed());
    resume(&mut cluster, &["n2", "n3"]);
    let begun = client.read();
    client.read().assert_error("TRYAGAIN this node is stopping");
    assert!(client.is_closed());
    assert!(cluster.node_mut("n1").process().wait().success());

    let values = wait_for("the other nodes serve the keys", || {
        Some(observer.run("MGET lock begun")).filter(|reply| matches!(reply, Value::Array(_)))
    });
    assert_eq!(values.items()[0], Value::bulk("me"));
    match begun {
        Value::Integer(count) => assert_eq!(values.items()[1], Value::bulk(count.to_string())),
        // On a busy machine, the pause can outlast the leader's lease or the deadline.
        _ if begun.is_retryable() => {
            assert_eq!(values.items()[1], Value::bulk(before.to_string()));
        }
        _ => begun.assert_error("may"),
    }
}

/// Returns once every thread of the nodes has stopped.
fn pause(cluster: &mut Cluster, nodes: &[&str]) {
    for name in nodes {
        cluster.node_mut(name).process().signal(Signal::STOP);
    }
}

fn resume(cluster: &mut Cluster, nodes: &[&str]) {
    for name in nodes {
        cluster.node_mut(name).process().signal(Signal::CONT);
    }
}

/// Time bounds, which need an idle machine.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn commands_run_although_the_client_has_closed() {
        // The node promises this only while it does not stall for 50 ms.
        let cluster = start(1, &[]);
        let address = &cluster.node("n1").redis;
        let mut observer = ready(address);
        let mut client = Raw::connect(address);
        client.send_bytes(b"SET half 1\r\nDEL other\r\nGET half\r\n");
        client.socket().shutdown(Shutdown::Write).unwrap();
        let replies = [client.read(), client.read(), client.read()];
        assert_eq!(replies, [Value::ok(), Value::Integer(0), Value::bulk("1")]);
        assert!(client.is_closed());

        Raw::connect(address).send_bytes(b"PING\r\nDEL a\r\nDEL b\r\nDEL c\r\nSET gone 1\r\n");
        wait_for("the commands of a client that has gone are run", || {
            (!observer.run("GET gone").is_null()).then_some(())
        });
    }
}
