//! The Redis port stays within `--memory`: large requests take turns, or are refused.

use std::thread;

use super::harness::{RELAXED, Raw, Value, random, start};
use super::pipelines::ready;
use crate::harness::{Cluster, Node, raise_file_limit, wait_for};

const BUDGET_MIB: u64 = 128;
const PAGES: usize = 60;
const TOO_LARGE: &str = "--memory";

/// A node with full caches, and values of 1 MB, called `page0` and so on.
fn node_with_pages(placement: &str) -> Cluster {
    let memory = format!("{BUDGET_MIB}MiB");
    let flags = ["--memory", &memory, "--shards", "2", "--redis-placement", placement];
    let cluster = start(1, &[&flags[..], &RELAXED].concat());
    let mut client = ready(&cluster.node("n1").redis);
    let page: Vec<u8> = (0..125_000).flat_map(|seed| random(seed).to_be_bytes()).collect();
    for key in each(PAGES, "page#") {
        assert_eq!(client.call(&[b"SET", key.as_bytes(), &page]), Value::ok());
    }
    // The caches do not take such large values.
    let small = each(2000, "small#");
    for (key, value) in small.iter().zip(page.chunks(20_000).cycle()) {
        client.send(&[b"SET", key.as_bytes(), value]);
    }
    assert!(small.iter().all(|_| client.read() == Value::ok()));
    assert_eq!(client.pipeline(&command("EXISTS", 2000, "small#")), [Value::Integer(2000)]);
    cluster
}

/// Copies of `text`, with a number in place of `#`.
fn each(count: usize, text: &str) -> Vec<String> {
    (0..count).map(|number| text.replace('#', &number.to_string())).collect()
}

/// One command with many arguments.
fn command(start: &str, count: usize, arguments: &str) -> Vec<String> {
    vec![format!("{start} {}", each(count, arguments).join(" "))]
}

fn transaction(commands: Vec<String>) -> Vec<String> {
    [vec!["MULTI".into()], commands, vec!["EXEC".into()]].concat()
}

fn first_error(reply: &Value) -> Option<&Value> {
    match reply {
        Value::Array(replies) => replies.iter().find_map(first_error),
        Value::Error(_) => Some(reply),
        _ => None,
    }
}

/// Sends a pipeline from eight clients at once, each with its number in place of `@`.
#[track_caller]
fn check(cluster: &Cluster, commands: &[String], error: Option<&str>) {
    let node = cluster.node("n1");
    let run = |client: &String| {
        let commands = Vec::from_iter(commands.iter().map(|command| command.replace('@', client)));
        Raw::connect(&node.redis).pipeline(&commands).iter().find_map(first_error).cloned()
    };
    let clients = each(8, "#");
    let errors: Vec<_> = thread::scope(|scope| {
        let running = Vec::from_iter(clients.iter().map(|client| scope.spawn(|| run(client))));
        running.into_iter().map(|client| client.join().unwrap()).collect()
    });
    let peak = node.peak_mib();
    println!("{peak} MiB after {:.40}", commands[commands.len() / 2]);
    for found in errors {
        match error {
            Some(error) => found.unwrap().assert_error(error),
            None => assert_eq!(found, None),
        }
    }
    assert!(peak <= BUDGET_MIB * 5 / 4, "the node has used {peak} MiB");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn large_reads_take_turns_or_are_refused() {
        let cluster = node_with_pages("key");
        check(&cluster, &command("MGET", PAGES, "page#"), None);
        check(&cluster, &[each(50, "GET none#"), each(PAGES, "GET page#")].concat(), None);
        check(&cluster, &transaction(each(30, "GET page#")), Some(TOO_LARGE));
        let scripts = each(9, "EVAL return(('x'):rep(1e4):rep(300)) 0");
        check(&cluster, &transaction(scripts), Some("EXECABORT"));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_write_may_send_or_return_the_largest_string_but_not_both() {
        let cluster = start(1, &["--memory", "64MiB"]);
        let mut client = ready(&cluster.node("n1").redis);
        let value = "v".repeat(4 << 20);
        let write = format!("SETRANGE text 0 {value}");
        let read = "GETRANGE text 0 -1".to_owned();
        let refused = client.pipeline(&transaction(vec![write.clone(), read.clone()]));
        refused[3].assert_error("in separate commands");
        assert_eq!(client.run("EXISTS text"), Value::Integer(0));

        assert_eq!(client.run(&write), Value::Integer(4 << 20));
        let replies = client.pipeline(&transaction(vec!["APPEND log x".to_owned(), read]));
        let Value::Array(replies) = &replies[3] else { panic!("{:?}", replies[3]) };
        assert!(replies[1] == Value::bulk(&value));
    }
}

mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn ten_thousand_idle_connections_stay_within_the_budget() {
        raise_file_limit();
        let cluster = start(1, &["--memory", &format!("{BUDGET_MIB}MiB")]);
        let node = cluster.node("n1");
        // Fill the caches.
        let mut client = ready(&node.redis);
        let value: String = (0..625).map(|seed| format!("{:016x}", random(seed))).collect();
        for command in [format!("SET @:# {value}"), "GET @:#".to_owned()] {
            for batch in each(120, "#") {
                let replies = client.pipeline(&each(50, &command.replace('@', &batch)));
                assert_eq!(replies.iter().find_map(first_error), None);
            }
        }
        let before = node.peak_mib();
        let mut connections = Vec::new();
        for _ in 0..9990 {
            let mut client = Raw::connect(&node.redis);
            assert_eq!(client.run("EXISTS none"), Value::Integer(0));
            connections.push(client);
        }
        let peak = node.peak_mib();
        println!("the peak has risen from {before} to {peak} MiB");
        assert!(peak <= BUDGET_MIB * 5 / 4);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_largest_strings_are_stored_and_returned_within_the_budget() {
        let cluster = start(3, &["--memory", &format!("{BUDGET_MIB}MiB")]);
        let words = (BUDGET_MIB << 20) / 16 / 16;
        let value: String = (0..words).map(|seed| format!("{:016x}", random(seed))).collect();
        assert_eq!(ready(&cluster.node("n1").redis).call(&["SET", "report", &value]), Value::ok());
        for pipeline in [
            "GET report",
            "MULTI; SET copy #; EXPIRE copy 1000; EXEC",
            "GETEX report EX 1000",
            "SET report # GET",
            "MSET report #",
            "MGET report copy",
            "SET own@ #; GETDEL own@",
            // These handle the string within their transactions.
            "SETRANGE report 0 #",
            "DEL copy; APPEND own@ #; DEL own@",
            "COPY report copy REPLACE",
            "EVAL return(redis.call('SET',KEYS[1],ARGV[1])) 1 report #",
            "EVAL return(redis.call('GET',KEYS[1])) 1 report",
            "MULTI; STRLEN report; GET report; INCR reads; EXEC",
        ] {
            let run = |node: &Node| {
                let pipeline = pipeline.replace('@', &node.name).replace('#', &value);
                let commands = Vec::from_iter(pipeline.split("; "));
                let mut client = Raw::connect(&node.redis);
                for _ in 0..3 {
                    assert_eq!(client.pipeline(&commands).iter().find_map(first_error), None);
                }
            };
            thread::scope(|scope| {
                for node in &cluster.nodes {
                    scope.spawn(|| run(node));
                }
            });
            let peaks = Vec::from_iter(cluster.nodes.iter().map(Node::peak_mib));
            println!("{peaks:?} MiB after {pipeline}");
            assert!(peaks.iter().all(|peak| *peak <= BUDGET_MIB * 5 / 4));
        }
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_journal_refuses_more_keys_than_it_can_load_within_the_budget() {
        let cluster = node_with_pages("single");
        for name in ["DEL", "MGET"] {
            check(&cluster, &command(name, 262_000, "none#"), Some(TOO_LARGE));
            check(&cluster, &command(name, 100_000, "none#"), None);
            check(&cluster, &command(name, 29_000, "none#"), None);
        }
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_largest_request_of_each_family_stays_within_the_budget() {
        let cluster = node_with_pages("key");
        let ok = |commands: Vec<String>| {
            // Together, the cases write faster than the store compacts, until writes time out.
            wait_for("compaction has caught up", || {
                let tables = cluster.node("n1").metric_with("kvorum_lsm_level_tables", "\"0\"");
                tables.filter(|tables| *tables <= 8.0)
            });
            check(&cluster, &commands, None);
        };
        let refused = |commands: Vec<String>, error| check(&cluster, &commands, Some(error));
        let value = "v".repeat(1_000_000);
        ok(command("MGET", PAGES, "page#"));
        ok(each(100, "GET page@"));
        ok(each(PAGES, "GETRANGE page# 0 9"));
        ok(each(PAGES, "APPEND page# x"));
        ok(command("MSET", 16, &format!("@:# {value}")));
        ok(each(16, "GETDEL @:#"));
        ok(each(40, &format!("SET @:# {value}")));
        ok(each(1, &format!("ECHO {}", value.repeat(16))));
        ok(command("BITOP OR bits@", 20, "page#"));
        refused(command("BITOP OR bits@", PAGES, "page#"), TOO_LARGE);
        ok(each(40, "SETBIT bits@:# 8000000 1"));

        ok(transaction(each(16, &format!("SET @:# {value}"))));
        refused(transaction(each(50, &format!("SET @:# {value}"))), "exceeds the limit");
        ok(transaction(each(20, "GET page#")));
        ok(transaction(each(29_000, "EXISTS none#")));
        refused(transaction(command("DEL", 262_000, "none#")), TOO_LARGE);
        ok(command("DEL", 262_000, "none#"));
        ok(command("MGET", 262_000, "none#"));

        ok([(); 3].map(|()| command("RPUSH list@", 170_000, "x")).concat());
        ok(each(3, "LRANGE list@ 0 -1"));
        refused(transaction(each(3, "LRANGE list@ 0 -1")), TOO_LARGE);
        ok(each(1, "LPOP list@ 250000"));
        ok([command("HSET hash@", 90_000, "# v"), each(3, "HGETALL hash@")].concat());
        ok([command("SADD set@", 160_000, "#"), each(3, "SMEMBERS set@")].concat());
        ok(each(3, "SRANDMEMBER set@ -50000"));
        ok(each(1, "SUNIONSTORE copy@ set@ none"));
        refused(command("SUNION", 8, "set#"), TOO_LARGE);
        ok([command("ZADD z@", 70_000, "# #"), each(3, "ZREVRANGE z@ 0 -1 WITHSCORES")].concat());
        ok(each(1, "ZUNION 2 z0 z1 WITHSCORES"));

        refused(transaction(each(250, "COMMAND")), "exceeds the limit");
        ok(transaction(each(15, "COMMAND DOCS")));

        ok(each(2, "EVAL return(('x'):rep(1e4):rep(400)) 0"));
        let greedy = "EVAL local/t={}for/i=1,1e9/do/t[i]=('x'):rep(1e4)..i/end 0";
        refused(vec![greedy.replace('/', "--[[]]")], "memory limit");
        ok(each(20, &format!("EVAL return(@#)--{} 0", &value[..250_000])));
        ok(each(2000, &format!("SET @:#{} v", &value[..1000])));
        ok(["KEYS *", "SCAN 0 COUNT 10000", "DBSIZE", "RANDOMKEY"].map(String::from).into());
    }
}
