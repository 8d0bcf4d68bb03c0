//! A network partition in a cluster of five. By default, requests for a key succeed on only one
//! side, and never disagree. Sloppy requests succeed on both sides, and all replicas converge after
//! the partition heals.

use kvorum_client::{Client, Error, Place, Retry};

use crate::harness::{
    Cluster, Network, assert_equal_replicas, block_on, config, hints, wait_for, wait_until_no_hints,
};

const MAJORITY: [&str; 3] = ["n1", "n2", "n3"];
const MINORITY: [&str; 2] = ["n4", "n5"];
const KEYS: usize = 60;

/// A client of one node that does not retry.
fn client(cluster: &Cluster, node: &str, keyspace: &str) -> Client {
    Client::lazy(config(cluster, &[node]).keyspace(keyspace).retry(Retry::OnceAround)).unwrap()
}

fn account(n: usize) -> String {
    format!("account-{n}")
}

/// The whole response to a read of a key in `carts` over HTTP.
fn http_get(address: &str, n: usize) -> String {
    xtask::process::http::get(address, &format!("/v1/kv/carts/{}", account(n)), &[]).unwrap()
}

/// The number of a key's replicas on the minority side.
fn on_minority(place: &Place) -> usize {
    place.replicas.iter().filter(|replica| MINORITY.contains(&replica.as_str())).count()
}

async fn place(client: &Client, n: usize) -> Place {
    client.ring(Some(account(n).as_bytes())).await.unwrap().place.unwrap()
}

/// Reads a key. Returns `None` if that fails because replicas are down, and panics on any other
/// error.
async fn read(client: &Client, n: usize) -> Option<String> {
    match client.get(account(n)).await {
        Ok(got) => Some(String::from_utf8(got.value().unwrap().to_vec()).unwrap()),
        Err(Error::Rejected { message, .. } | Error::TimedOut { message, .. }) => {
            assert!(message.contains(" down"), "{message}");
            None
        }
        Err(error) => panic!("{error}"),
    }
}

/// Partitions the cluster, and waits until each side sees the other as down.
fn cut(cluster: &Cluster, network: &Network) {
    network.cut(&MAJORITY, &MINORITY);
    for (side, other) in [(&MAJORITY[..], &MINORITY[..]), (&MINORITY, &MAJORITY)] {
        for witness in side {
            wait_for(&format!("{witness} sees {other:?} down"), || {
                let states = cluster.states(witness)?;
                let is_down =
                    |name: &&str| states.contains(&((*name).to_owned(), "down".to_owned()));
                other.iter().all(is_down).then_some(())
            });
        }
    }
}

/// Heals the partition, and waits until all hints are delivered.
fn heal(cluster: &Cluster, network: &Network) {
    network.heal();
    cluster.wait_until_up(5);
    block_on(async { wait_until_no_hints(&client(cluster, "n1", "default")).await });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn sloppy_writes_succeed_on_both_sides_and_converge() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 5, &[]);
    cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal", "--sloppy"]);
    cluster.run("n1", &["keyspace", "alter", "default", "--sloppy"]);
    // The change of `default` came last, so a node that has it has both.
    for node in MAJORITY.iter().chain(&MINORITY) {
        wait_for("each node knows the keyspaces", || {
            let shown = cluster.json(node, &["keyspace", "show", "default"]);
            (shown["consistency"] == "sloppy").then_some(())
        });
    }
    cut(&cluster, &network);
    block_on(async {
        let of_side =
            |node: &str| [client(&cluster, node, "default"), client(&cluster, node, "carts")];
        let sides = [of_side("n2"), of_side("n5")];
        let mut with_no_replica_here = 0;
        for n in 0..KEYS {
            let on_minority = on_minority(&place(&sides[0][0], n).await);
            with_no_replica_here += usize::from(on_minority == 0);
            for (side, clients) in sides.iter().enumerate() {
                let here = if side == 0 { 3 - on_minority } else { on_minority };
                if here == 1 {
                    assert!(clients[1].get(account(n)).await.unwrap().replicas.sloppy);
                    let node = cluster.node(["n2", "n5"][side]);
                    assert!(http_get(&node.client, n).contains("kvorum-sloppy: true"));
                    let error = clients[1].delete(account(n)).await.unwrap_err();
                    assert!(error.to_string().contains("no version to delete"), "{error}");
                }
                for client in clients {
                    let value = format!("side {side}");
                    let written = client.put(account(n), value.clone()).await.unwrap();
                    let states = || cluster.states(["n2", "n5"][side]);
                    assert_eq!(
                        written.replicas.sloppy,
                        here < 2,
                        "{}: {written:?}, while its side saw {:?}",
                        account(n),
                        states()
                    );
                    let got = client.get(account(n)).await.unwrap();
                    assert_eq!(
                        got.value().map(|found| &found[..]),
                        Some(value.as_bytes()),
                        "{} on {side}",
                        account(n)
                    );
                }
            }
        }
        assert!(with_no_replica_here > 0, "some keys should have no replica on the minority side");
        let kept = hints(&sides[1][0]).await.unwrap();
        let holds =
            |name: &str| kept.queues.iter().any(|queue| queue.holder == name && queue.owed > 0);
        assert!(holds("n4") && holds("n5"), "both nodes must act as fallbacks: {kept:?}");
    });
    heal(&cluster, &network);
    block_on(async {
        let [accounts, carts] =
            [client(&cluster, "n3", "default"), client(&cluster, "n4", "carts")];
        for n in 0..KEYS {
            let why = accounts.admin().why(account(n)).await.unwrap();
            assert_equal_replicas(&account(n), &why, 3);
            assert_eq!(why.replicas[0].versions.len(), 1, "one write must win: {why:?}");
            // All nodes share one machine's clock, and the minority side wrote later.
            let got = accounts.get(account(n)).await.unwrap();
            assert_eq!(got.value().map(|value| &value[..]), Some(&b"side 1"[..]), "{}", account(n));

            let why = carts.admin().why(account(n)).await.unwrap();
            assert_equal_replicas(&account(n), &why, 3);
            assert_eq!(why.replicas[0].versions.len(), 2, "{why:?}");
            let got = carts.get(account(n)).await.unwrap();
            let mut siblings: Vec<_> =
                got.versions.iter().map(|version| version.value.clone()).collect();
            siblings.sort_unstable();
            assert_eq!(siblings, ["side 0", "side 1"], "{}: both writes must survive", account(n));
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn requests_without_options_succeed_on_exactly_one_side() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 5, &[]);
    block_on(async {
        let through = client(&cluster, "n4", "default");
        for n in 0..KEYS {
            through.put(account(n), "before").await.unwrap();
        }
    });
    cut(&cluster, &network);
    let refused = block_on(async {
        let sides = [client(&cluster, "n1", "default"), client(&cluster, "n5", "default")];
        let mut refused = Vec::new();
        for n in 0..KEYS {
            let on_minority = on_minority(&place(&sides[0], n).await);
            let quorum_side = usize::from(on_minority >= 2);
            for (side, through) in sides.iter().enumerate() {
                let value = format!("side {side}");
                match through.put(account(n), value).await {
                    Ok(written) => assert!(
                        side == quorum_side && !written.replicas.sloppy,
                        "{}: {written:?}",
                        account(n)
                    ),
                    Err(Error::Rejected { message, .. }) => {
                        assert!(side != quorum_side && message.contains(" down"));
                    }
                    Err(error) => panic!("{}: {error}", account(n)),
                }
            }
            // A read returns the acknowledged value, or fails.
            for (side, through) in sides.iter().enumerate() {
                let expected = (side == quorum_side).then(|| format!("side {quorum_side}"));
                assert_eq!(read(through, n).await, expected, "{} on side {side}", account(n));
            }
            if quorum_side == 0 {
                refused.push((n, on_minority));
            }
        }
        refused
    });
    assert!(
        refused.len() > KEYS / 4 && refused.len() < KEYS,
        "each side should have a quorum for some keys: {}",
        refused.len()
    );
    for (here, words) in [(0, "no replica of that key is up"), (1, "needs 2 of 3 replicas")] {
        let (n, _) = refused
            .iter()
            .find(|(_, on_minority)| *on_minority == here)
            .expect("a key should have this placement");
        let key = account(*n);
        for request in
            [&["put", &key, "v"][..], &["get", &key], &["del", &key], &["get", &key, "--strict"]]
        {
            let output = cluster.kvctl("n4", request);
            let message = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(3), "{request:?}: {message}");
            assert!(
                message.contains(words) && message.contains("are down. Start "),
                "{request:?}: {message}"
            );
            assert_eq!(message.trim_end().lines().count(), 1, "{message}");
        }
    }
    heal(&cluster, &network);
    block_on(async {
        let through = client(&cluster, "n4", "default");
        for n in 0..KEYS {
            let quorum_side = usize::from(refused.iter().all(|(refused, _)| *refused != n));
            assert_eq!(
                read(&through, n).await,
                Some(format!("side {quorum_side}")),
                "{}",
                account(n)
            );
            assert_equal_replicas(&account(n), &through.admin().why(account(n)).await.unwrap(), 3);
        }
    });
}
