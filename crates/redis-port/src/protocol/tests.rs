//! The whole protocol in one process: from a socket to a leader and back.

use std::time::Duration;

use kvorum_frontend::arrival::{Backlog, StallWatch};
use kvorum_frontend::remote::Remote;
use kvorum_frontend::socket::Movable;
use kvorum_ring::{PartitionId, Placement};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::one_shard::{OneShard, combined_calls, own_calls, reject_requests_above};
use super::*;

const SINGLE: Placement = Placement::Single(PartitionId(0));

struct Client(BufReader<TcpStream>);

impl Client {
    /// Sends a pipeline of inline commands, which semicolons separate.
    async fn send(&mut self, commands: &str) {
        let lines = commands.replace("; ", "\r\n") + "\r\n";
        self.0.write_all(lines.as_bytes()).await.unwrap();
    }

    /// The first word of the next line, other than the length of a string.
    async fn word(&mut self) -> String {
        loop {
            let mut line = String::new();
            let read = tokio::time::timeout(Duration::from_secs(60), self.0.read_line(&mut line));
            read.await.expect("a reply is missing").unwrap();
            if !line.starts_with('$') || line.starts_with("$-1") {
                return line.split_whitespace().next().unwrap_or("closed").to_owned();
            }
        }
    }

    async fn expect(&mut self, words: &str) {
        for word in words.split(' ') {
            assert_eq!(self.word().await, word, "in `{words}`");
        }
    }

    async fn check(&mut self, commands: &str, words: &str) {
        self.send(commands).await;
        self.expect(words).await;
    }
}

async fn start(placement: Placement) -> (OneShard, Client, Client) {
    let (host, connect) = serve(placement).await;
    (host, connect().await, connect().await)
}

async fn serve(placement: Placement) -> (OneShard, impl AsyncFn() -> Client) {
    let (host, connect) = serve_with(placement, Settings::default()).await;
    (host, async move || connect(None).await)
}

/// The function connects a client. If it is given commands, the client sends those and closes its
/// side while the node stalls.
async fn serve_with(
    placement: Placement,
    settings: Settings,
) -> (OneShard, impl AsyncFn(Option<&str>) -> Client) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let listens = [(RedisPort::Standalone, address)].into();
    let redis = Redis { listens, settings, ..Redis::default() };
    let (host, service) = OneShard::start(&redis, placement);
    let connect = async move |last_commands: Option<&str>| {
        let mut client = Client(BufReader::new(TcpStream::connect(address).await.unwrap()));
        let (stream, _) = listener.accept().await.unwrap();
        let mut stalled_since = None;
        if let Some(commands) = last_commands {
            client.send(commands).await;
            client.0.shutdown().await.unwrap();
            stream.readable().await.unwrap();
            stalled_since = Some(std::time::Instant::now());
        }
        tokio::spawn(service.serve(Accepted {
            socket: Box::new(Movable::Attached(stream)),
            remote: Remote::detached(None, false, None),
            backlog: Backlog::new(StallWatch::start(), stalled_since),
            listen: Some(0),
            shard: 0,
        }));
        client
    };
    (host, connect)
}

async fn check_pipeline(placement: Placement) {
    let (_, mut client, _) = start(placement).await;
    client.check("GET a; SET a 1; INCR a; MSET b 7 c 8", "$-1 +OK :2 +OK").await;
    client.check("MGET a b x; LPUSH a x; DEL b c; DBSIZE", "*3 2 7 $-1 -WRONGTYPE :2 :1").await;
    client.check("COPY a d DB 1; SELECT 1; GET d", ":1 +OK 2").await;
}

#[tokio::test]
async fn a_pipeline_runs_in_order_on_one_journal() {
    check_pipeline(SINGLE).await;
}

#[tokio::test]
async fn a_pipeline_runs_in_order_across_slots() {
    check_pipeline(Placement::Tag).await;
}

#[tokio::test]
async fn a_pipeline_runs_in_order_without_a_journal() {
    check_pipeline(Placement::Key).await;
}

#[tokio::test]
async fn any_write_breaks_a_watch_and_no_read_does() {
    let (_, mut client, mut other) = start(SINGLE).await;
    client.check("SET a 1", "+OK").await;
    for (between, replies, result) in [
        ("SET a 1", "+OK", "*-1"),
        ("SET absent 1; DEL absent", "+OK :1", "*-1"),
        ("GET a; SET b 1", "1 +OK", "*1 :1"),
    ] {
        client.check("WATCH a absent", "+OK").await;
        for (command, reply) in between.split("; ").zip(replies.split(' ')) {
            other.check(command, reply).await;
        }
        client.check("MULTI; INCR runs; EXEC", "+OK +QUEUED").await;
        client.expect(result).await;
    }
}

#[tokio::test]
async fn the_pipelined_misses_of_a_caching_client_share_calls() {
    const MISSES: usize = 40;
    let (_, mut client, _) = start(SINGLE).await;
    client.check("SET a 1; CLIENT TRACKING ON OPTIN", "+OK +OK").await;
    for (miss, replies) in [
        ("CLIENT CACHING YES; MULTI; PTTL a; GET a; EXEC", "+OK +OK +QUEUED +QUEUED *2 :-1 1"),
        ("CLIENT CACHING YES; GET a", "+OK 1"),
    ] {
        let before = own_calls();
        client.check(&[miss; MISSES].join("; "), &[replies; MISSES].join(" ")).await;
        let calls = own_calls() - before;
        assert!(calls <= MISSES / 4, "{calls} calls for `{miss}`");
    }
    // A watch still makes the transaction wait for its turn, and fail.
    client.check("WATCH b; SET b 1; CLIENT CACHING YES", "+OK +OK +OK").await;
    client.check("MULTI; GET a; EXEC", "+OK +QUEUED *-1").await;
}

#[tokio::test]
async fn a_transaction_that_meets_a_limit_writes_nothing() {
    let (_, mut client, _) = start(SINGLE).await;
    client.check("MULTI; SET a 1; SETRANGE b 100000 x", "+OK +QUEUED +QUEUED").await;
    client.check("EXEC; EXISTS a b", "-EXECABORT :0").await;
}

#[tokio::test]
async fn a_transaction_that_cannot_be_atomic_is_refused_unless_the_node_allows_it() {
    let two_databases = "MULTI; INCR a; SELECT 1; INCR a; SELECT 0";
    let two_keys = "MULTI; INCR a; PING; INCR b; PING";
    for (placement, commands) in [(SINGLE, two_databases), (Placement::Key, two_keys)] {
        for (is_refused, result) in [(true, "-EXECABORT :0"), (false, "*4 :1")] {
            let settings =
                Settings { has_single_key_transactions: is_refused, ..Settings::default() };
            let (_host, connect) = serve_with(placement, settings).await;
            let mut client = connect(None).await;
            client.check(commands, "+OK +QUEUED +QUEUED +QUEUED +QUEUED").await;
            client.check("EXEC; EXISTS a", result).await;
        }
    }
    let (_, mut client, _) = start(SINGLE).await;
    client.check("MULTI; SELECT 1; INCR a; SELECT 0", "+OK +QUEUED +QUEUED +QUEUED").await;
    client.check("EXEC; EXISTS a", "*3 +OK :1 +OK :0").await;
}

#[tokio::test]
async fn a_flush_takes_effect_with_its_transaction_or_not_at_all() {
    let (_, mut client, mut other) = start(SINGLE).await;
    other.check("SELECT 1; SET elsewhere 1", "+OK +OK").await;
    client.check("MSET a 1 b 2", "+OK").await;
    client.check("MULTI; FLUSHALL; SETRANGE c 100000 x", "+OK +QUEUED +QUEUED").await;
    client.check("EXEC; DBSIZE", "-EXECABORT :2").await;
    client.check("WATCH a; INCR a; MULTI; FLUSHDB", "+OK :2 +OK +QUEUED").await;
    client.check("EXEC; DBSIZE", "*-1 :2").await;

    client.check("MULTI; GET b; FLUSHDB; SET c 3", "+OK +QUEUED +QUEUED +QUEUED").await;
    client.check("EXEC; KEYS *", "*3 2 +OK +OK *1 c").await;
    other.check("DBSIZE", ":1").await;
    client.check("MULTI; FLUSHALL; SET d 4", "+OK +QUEUED +QUEUED").await;
    client.check("EXEC; KEYS *", "*2 +OK +OK *1 d").await;
    other.check("DBSIZE", ":0").await;
}

#[tokio::test]
async fn a_client_that_has_given_up_loses_only_the_commands_that_want_a_reply() {
    let (_host, connect) = serve_with(SINGLE, Settings::default()).await;
    let commands = "SET late 1; MULTI; SELECT 1; SET late 1; EXEC; \
        CLIENT REPLY SKIP; SET skipped 1; SET late 1; \
        WATCH late; CLIENT REPLY OFF; MULTI; SET unguarded 1; EXEC; \
        SET off 1; MULTI; INCR off; EXEC; CLIENT REPLY ON; SET late 1";
    let replies =
        "-TRYAGAIN +OK +QUEUED +QUEUED -TRYAGAIN -TRYAGAIN -TRYAGAIN +OK -TRYAGAIN closed";
    connect(Some(commands)).await.expect(replies).await;
    let mut observer = connect(None).await;
    observer.check("DBSIZE; SELECT 1; KEYS *; GET off", ":0 +OK *2 off skipped 2").await;
}

#[tokio::test]
async fn a_unit_on_a_worker_sees_the_commands_before_it_and_runs_once() {
    let (_, mut client, _) = start(SINGLE).await;
    // Only a worker lists keys.
    let script = "return redis.call('INCRBY', 'n', #redis.call('KEYS', '*'))";
    client.check(&format!("SET a 1; SET b 1; EVAL \"{script}\" 0; GET n"), "+OK +OK :2 2").await;
}

#[tokio::test]
async fn a_subscriber_gets_the_message_of_a_transaction() {
    let (_, mut subscriber, mut client) = start(SINGLE).await;
    subscriber.check("SUBSCRIBE news; GET a", "*3 subscribe news :1 -ERR").await;
    client.check("MULTI; PUBLISH news hello; EXEC", "+OK +QUEUED *1 :1").await;
    subscriber.expect("*3 message news hello").await;
}

#[tokio::test]
async fn a_blocked_client_gets_a_push_or_is_disconnected_when_the_node_stops() {
    let (host, mut worker, mut client) = start(SINGLE).await;
    worker.check("PING; BLPOP jobs 0; BLPOP jobs 0", "+PONG").await;
    client.check("RPUSH jobs first", ":1").await;
    worker.expect("*2 jobs first").await;
    host.stopping.send_replace(true);
    worker.expect("closed").await;
}

#[tokio::test]
async fn a_script_scans_in_pages_and_sees_its_own_writes() {
    let (_, mut client, _) = start(SINGLE).await;
    let script = "redis.call('SET', 'k3', 1) redis.call('DEL', 'k2') local at, pages = 0, {} \
        repeat local page = redis.call('SCAN', at, 'MATCH', 'k*', 'COUNT', 2) at = page[1] \
        redis.call('DEL', unpack(page[2])) table.insert(pages, table.concat(page[2])) \
        until at == '0' return pages";
    client.check("MSET a 1 k1 1 k2 1 k4 1 k5 1 k6 1 z 1", "+OK").await;
    client.check(&format!("EVAL \"{script}\" 0; DBSIZE"), "*3 k1k3 k4k5 k6 :2").await;
}

#[tokio::test]
async fn a_killed_script_writes_nothing() {
    for placement in [SINGLE, Placement::Key] {
        let (_, mut client, mut other) = start(placement).await;
        other.check("SCRIPT KILL", "-NOTBUSY").await;
        client.send("EVAL \"redis.call('SET', 'a', 1) while true do end\" 1 a").await;
        let kill = async {
            loop {
                other.send("SCRIPT KILL").await;
                if other.word().await == "+OK" {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), kill).await.unwrap();
        let mut line = String::new();
        client.0.read_line(&mut line).await.unwrap();
        assert!(line.starts_with("-ERR Script killed"), "{line}");
        client.check("EXISTS a", ":0").await;
    }
}

#[tokio::test]
async fn a_command_that_scripts_lack_here_undoes_the_earlier_writes() {
    let (_, mut client, _) = start(SINGLE).await;
    let script =
        |call| format!("EVAL \"redis.call('INCR', 'n') return redis.call({call})\" 0; GET n");
    client.check(&script("'FLUSHDB'"), "-ERR $-1").await;
    client.check(&script("'SELECT', 1"), "-ERR $-1").await;
    client.check(&script("'SELECT', 0"), "+OK 1").await;
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn a_client_that_times_out_before_its_pop_can_run_passes_the_job_on() {
    let (_, connect) = serve(SINGLE).await;
    let mut producer = connect().await;
    let mut first = connect().await;
    let mut second = connect().await;
    producer.check("SET a 1", "+OK").await;
    first.send(&format!("BLPOP jobs {} 3", "x".repeat(500))).await;
    second.send("BLPOP jobs other 0").await;
    // Only sleeping clients depend on the wake-up. Any other order has the same replies.
    tokio::time::sleep(Duration::from_millis(500)).await;
    reject_requests_above(500);
    producer.check("RPUSH jobs job", ":1").await;
    first.expect("*-1").await;
    second.expect("*2 jobs job").await;
}

#[tokio::test]
async fn the_pops_that_a_push_wakes_share_one_procedure() {
    let (_host, connect) = serve(SINGLE).await;
    let mut producer = connect().await;
    producer.check("SET a 1", "+OK").await;
    let mut workers = Vec::new();
    for _ in 0..8 {
        let mut worker = connect().await;
        worker.check("PING; BLPOP jobs 0", "+PONG").await;
        workers.push(worker);
    }
    // The start of the node's poll wakes all waiters. They sleep again once no more calls come.
    let mut before = 0;
    while before != combined_calls() {
        before = combined_calls();
        producer.check("EVAL \"return redis.call('GET', 'a')\" 0", "1").await;
    }
    producer.check("RPUSH jobs 0 1 2 3 4 5 6 7", ":8").await;
    for (job, worker) in workers.iter_mut().enumerate() {
        worker.expect(&format!("*2 jobs {job}")).await;
    }
    assert!((1..=2).contains(&(combined_calls() - before)), "one for the push, one for the pops");
}

#[tokio::test]
async fn the_connections_of_a_turn_share_a_procedure_and_fail_alone() {
    let (_host, connect) = serve(SINGLE).await;
    let mut clients = [connect().await, connect().await, connect().await];
    let element = "x".repeat(9000);
    for length in 1..=9 {
        clients[0].check(&format!("RPUSH large {element}"), &format!(":{length}")).await;
    }
    for client in &mut clients {
        client.check("SET text a", "+OK").await;
    }
    let before = combined_calls();
    // Sending does not yield, so the node finds all of these together.
    for _ in 0..20 {
        for (client, key) in clients.iter_mut().zip(["a", "b", "c"]) {
            client.send(&format!("SET {key} {key}; GET {key}")).await;
        }
        for (client, key) in clients.iter_mut().zip(["a", "b", "c"]) {
            client.expect(&format!("+OK {key}")).await;
        }
    }
    assert!((20..60).contains(&(combined_calls() - before)));

    // The large reply does not fit, so its pipeline stops there, and goes on alone.
    clients[0].send("INCR own; LPOP large 9; EXISTS large; INCR own").await;
    clients[1].send("INCR text; APPEND text b").await;
    clients[2].send("RPUSH list a; LPOP list").await;
    clients[1].expect("-ERR :2").await;
    clients[2].expect(":1 a").await;
    clients[0].expect(":1 *9").await;
    for _ in 0..9 {
        clients[0].expect(&element).await;
    }
    clients[0].expect(":0 :2").await;
}
