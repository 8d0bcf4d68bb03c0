//! The Sentinel and Cluster ports, and the placement that a database gets by default.

use std::collections::BTreeSet;

use super::harness::{Raw, Value, start};
use crate::harness::{Cluster, DISCOVERY, Network, Node, REDIS, wait_for};

/// The address of `db0` according to a node; `None` if that closes the connection.
fn master(node: &Node) -> Option<String> {
    let mut sentinel = Raw::connect(node.sentinel());
    sentinel.send(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0"]);
    let reply = sentinel.try_read().ok()?;
    let parts = reply.items();
    Some(format!("{}:{}", parts[0].text(), parts[1].text()))
}

/// The index of the master, once all nodes list each other as ready.
fn settled_master(cluster: &Cluster) -> usize {
    for node in &cluster.nodes {
        wait_for("all nodes are ready", || {
            let others = Raw::connect(node.sentinel()).run("SENTINEL SENTINELS mymaster");
            let ready = others
                .items()
                .iter()
                .filter(|other| other.items().contains(&Value::bulk("sentinel")));
            (ready.count() == cluster.nodes.len() - 1).then_some(())
        });
    }
    wait_for("there is a master", || {
        let address = master(&cluster.nodes[0])?;
        cluster.nodes.iter().position(|node| node.redis == address)
    })
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stopping_master_replies_before_clients_are_sent_elsewhere() {
    let mut cluster = start(3, &DISCOVERY);
    let first = settled_master(&cluster);
    let mut writer = Raw::connect(&cluster.nodes[first].redis);
    assert_eq!(writer.run("INCR warm"), Value::Integer(1));
    let mut sentinel = Raw::connect(cluster.nodes[(first + 1) % 3].sentinel());
    sentinel.run("SUBSCRIBE +switch-master");
    // A stop waits only five seconds for a script. So its length follows the machine's speed.
    let mut cpu_time = || cluster.nodes[first].process().cpu_time();
    let script = "for i = 1, tonumber(ARGV[1]) do end return redis.call('incr', KEYS[1])";
    let mut loops = 100_000_u64;
    let script_time = loop {
        let (started, idle) = (std::time::Instant::now(), cpu_time());
        writer.send(&["EVAL", script, "1", "warm", &loops.to_string()]);
        writer.read().integer();
        if started.elapsed().as_millis() >= 200 {
            break cpu_time() - idle;
        }
        loops *= 2;
    };
    let idle = cpu_time();
    writer.send(&["EVAL", script, "1", "counter", &loops.to_string()]);
    wait_for("the script runs", || {
        (cpu_time() - idle >= script_time / 4 || writer.has_input()).then_some(())
    });
    cluster.nodes[first].process().signal(rustix::process::Signal::TERM);
    sentinel.read();
    assert!(writer.has_input(), "a client would now repeat its write on the new master");
    // On a busy machine, the script may not have started yet.
    let reply = writer.read();
    if reply != Value::Integer(1) {
        reply.assert_error("TRYAGAIN");
    }
}

#[test]
fn clients_find_the_leader_and_then_its_successor() {
    let mut cluster = start(3, &DISCOVERY);
    let first = settled_master(&cluster);
    let old = cluster.nodes[first].redis.clone();
    let mut client = Raw::connect(&old);
    assert_eq!(client.run("LPUSH jobs a"), Value::Integer(1));
    assert_eq!(crate::journal::leader(&cluster), cluster.nodes[first].name);
    let survivor = (first + 1) % 3;
    let mut sentinel = Raw::connect(cluster.nodes[survivor].sentinel());
    assert_eq!(sentinel.run("SENTINEL MASTERS").items().len(), 2);
    assert_eq!(sentinel.run("SENTINEL REPLICAS db0").items(), []);
    let info = sentinel.run("INFO").text();
    assert!(info.contains("sentinel_masters:2") && !info.contains("role:"), "{info}");
    sentinel.run("GET jobs").assert_error("this is the Sentinel port");
    sentinel.run("SUBSCRIBE +switch-master");
    assert_eq!(client.run("PUBLISH +switch-master forged"), Value::Integer(0));
    client.run("SENTINEL MASTERS").assert_error("unknown command");
    client.run("CLUSTER SLOTS").assert_error("cluster support disabled");

    cluster.nodes[first].kill();
    let event = sentinel.read().items()[2].text();
    let new = master(&cluster.nodes[survivor]).unwrap();
    assert_eq!(event, format!("db0 {old} {new}").replace(':', " "));
    assert_eq!(Raw::connect(&new).run("BLMOVE jobs done LEFT LEFT 0"), Value::bulk("a"));

    let successor = cluster.nodes.iter().find(|node| node.redis == new).unwrap();
    let mut client = Raw::connect(cluster.nodes[survivor].redis_cluster());
    let slots = client.run("CLUSTER SLOTS");
    let [Value::Integer(0), Value::Integer(16383), owner, replica] = slots.items()[0].items()
    else {
        panic!("{slots:?}")
    };
    assert!(successor.redis_cluster().ends_with(&format!(":{}", owner.items()[1].integer())));
    assert!(client.run("INFO cluster").text().contains("cluster_enabled:1"));
    client.run("SELECT 1").assert_error("cluster mode");
    // Lettuce reads from no replica whose offset is 0.
    let [host, port, ..] = replica.items() else { panic!("{slots:?}") };
    let mut replica = Raw::connect(&format!("{}:{}", host.text(), port.integer()));
    let info = wait_for("the replica knows its role", || {
        Some(replica.run("INFO replication").text()).filter(|info| info.contains("role:slave"))
    });
    assert!(!info.contains("master_repl_offset:0"), "{info}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_master_that_is_cut_off_sends_its_clients_away() {
    let network = Network::new();
    let cluster =
        Cluster::behind(&network, 3, &[&REDIS[..], &DISCOVERY, &["--partitions", "4"]].concat());
    let first = settled_master(&cluster);
    let [old, second, third] = [0, 1, 2].map(|step| &cluster.nodes[(first + step) % 3]);
    let mut client = Raw::connect(&old.redis);
    assert_eq!(client.run("SET k v"), Value::ok());
    network.cut(&[&old.name], &[&second.name, &third.name]);
    assert!(client.is_closed());
    assert_eq!(master(old), None);
    Raw::connect(old.redis_cluster()).run("GET k").assert_error("CLUSTERDOWN");
    let new =
        wait_for("another node is the master", || master(second).filter(|new| *new != old.redis));
    assert_eq!(Raw::connect(&new).run("GET k"), Value::bulk("v"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_shares_of_a_spread_database_add_up() {
    let mut cluster = start(4, &DISCOVERY);
    let mut client = Raw::connect(&cluster.nodes[0].redis);
    client.pipeline(&Vec::from_iter((0..100).map(|key| format!("SET {key} v"))));
    let advice = "kvctl keyspace convert db0 --placement range";
    assert!(
        cluster
            .run("n1", &["layout", "plan", "-o", "json", "set", "n4", "--weight", "200"])
            .contains(advice)
    );
    cluster.run("n1", &["keyspace", "convert", "db0", "--placement", "tag", "--yes"]);
    settled_master(&cluster);
    let mut clients =
        Vec::from_iter(cluster.nodes.iter().map(|node| Raw::connect(node.redis_cluster())));
    let mut keys = BTreeSet::new();
    for client in &mut clients {
        let own = client.run("KEYS *").items().to_vec();
        assert_eq!(client.run("DBSIZE").integer() as usize, own.len());
        assert_eq!(client.run("SCAN 0 COUNT 1000").items()[1].items().len(), own.len());
        assert!(!own.is_empty() && own.into_iter().all(|key| keys.insert(key)));
    }
    assert_eq!(keys.len(), 100);
    client.run("SUBSCRIBE news");
    let subscribers =
        clients.iter_mut().map(|client| client.run("PUBSUB NUMSUB news").items()[1].integer());
    assert_eq!(Vec::from_iter(subscribers), [1, 0, 0, 0]);

    assert_eq!(clients[0].run("CONFIG SET notify-keyspace-events Eg"), Value::ok());
    let subscribe = |node: &Node| {
        let mut subscriber = Raw::connect(node.redis_cluster());
        subscriber.pipeline(&["SUBSCRIBE __keyevent@0__:del", "SUBSCRIBE end"]);
        subscriber
    };
    let mut subscribers = Vec::from_iter(cluster.nodes.iter().map(subscribe));
    Raw::connect(&cluster.nodes[0].redis).pipeline(&["DEL 7", "PUBLISH end now"]);
    let payloads = subscribers.iter_mut().map(|subscriber| subscriber.read().items()[2].text());
    assert_eq!(payloads.filter(|payload| payload == "7").count(), 1);

    cluster.nodes[3].kill();
    wait_for("the slots move", || {
        clients[0].run("CLUSTER INFO").text().contains("cluster_size:3").then_some(())
    });
    clients[0].run("DBSIZE").assert_error("slots have changed owners");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn discovery_needs_a_token_and_gives_the_advertised_addresses() {
    let advertised =
        ["--redis-advertise", "[fd00::1]:1", "--redis-cluster-advertise", "db.example:2"];
    let masters = ["--redis-sentinel-masters", "db15=db15"];
    let cluster = start(1, &[&DISCOVERY[..], &advertised, &masters].concat());
    let token = cluster.run("n1", &["user", "create", "root", "--admin"]);
    let file = cluster.path("token");
    std::fs::write(&file, &token).unwrap();
    cluster.run(
        "n1",
        &["--token-file", file.to_str().unwrap(), "user", "revoke", "anonymous", "--admin"],
    );
    let node = cluster.node("n1");
    let ask = |address, command| {
        let mut client = Raw::connect(address);
        client.run(command).assert_error("NOAUTH");
        client.call(&["AUTH", token.trim()]);
        client.run(command)
    };
    assert_eq!(
        ask(node.sentinel(), "SENTINEL GET-MASTER-ADDR-BY-NAME db15"),
        Value::bulks(&["fd00::1", "1"])
    );
    assert!(
        ask(node.redis_cluster(), "CLUSTER NODES")
            .text()
            .ends_with(" db.example:2@0 myself,master - 0 0 0 connected 0-16383\n")
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_keyspaces_of_the_redis_and_memcached_ports_get_placement_single() {
    let cluster = Cluster::start(1, &REDIS);
    assert_eq!(Raw::connect(&cluster.nodes[0].redis).run("SET k v"), Value::ok());
    for name in ["db1", "memcached", "other"] {
        cluster.run("n1", &["keyspace", "create", name, "--mode", "strong"]);
    }
    for name in ["db0", "db1", "memcached", "other"] {
        let placement = if name == "other" { "key" } else { "single" };
        assert_eq!(cluster.json("n1", &["keyspace", "show", name])["placement"], placement);
    }
}
