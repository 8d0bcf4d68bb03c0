//! A rolling update in real time, with the chart's probes and delays, and stale DNS.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::pods::Pods;
use super::settle;
use crate::harness::{WAIT_TIMEOUT, wait_for};

/// How long the cluster's DNS may serve the old address of a pod.
const DNS_TTL: Duration = Duration::from_secs(30);
const STORED: &str = "+OK\r\n+OK\r\n";

/// Stands in for the StatefulSet's controller, and for the clients of the Redis Service.
struct Rollout {
    pods: Pods,
    /// The pods to which the Service routes.
    endpoints: BTreeSet<usize>,
    /// When a pod's cached DNS records expire.
    expiries: Vec<(Instant, usize)>,
    writes: usize,
}

impl Rollout {
    /// Replaces a pod, and waits until it is ready. Each peer has the old address for its TTL.
    fn replace(&mut self, ordinal: usize, ttls: [(usize, Duration); 2]) {
        self.write_for(seconds(&self.pods.container()["lifecycle"]["preStop"]["sleep"]["seconds"]));
        self.endpoints.remove(&ordinal);
        self.pods.stop(ordinal);
        self.pods.start(ordinal);
        let started = Instant::now();
        self.expiries.extend(ttls.map(|(peer, ttl)| (started + ttl, peer)));
        for probe in ["startupProbe", "readinessProbe"] {
            self.wait_for_probe(ordinal, probe, started);
        }
        println!("pod {ordinal} is ready after {:.0?}", started.elapsed());
        self.endpoints.insert(ordinal);
    }

    /// Probes a pod as the kubelet does, until it has passed often enough in a row.
    fn wait_for_probe(&mut self, ordinal: usize, probe: &str, started: Instant) {
        let settings = self.pods.container()[probe].clone();
        let delay = Duration::from_secs(settings["initialDelaySeconds"].as_u64().unwrap_or(0));
        let required = settings["successThreshold"].as_u64().unwrap_or(1);
        self.write_for(delay.saturating_sub(started.elapsed()));
        let mut successes = 0;
        loop {
            if self.pods.passes(ordinal, probe) {
                successes += 1;
            } else {
                assert!(started.elapsed() < DNS_TTL + WAIT_TIMEOUT, "pod {ordinal}: {probe}");
                successes = 0;
            }
            if successes == required {
                return;
            }
            self.write_for(seconds(&settings["periodSeconds"]));
        }
    }

    /// Every write needs a quorum, and none may fail.
    fn write_for(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            for (_, peer) in self.expiries.extract_if(.., |(at, _)| *at <= Instant::now()) {
                self.pods.publish_to(peer);
            }
            for &ordinal in &self.endpoints {
                self.writes += 1;
                assert_eq!(set(&self.pods, ordinal, self.writes), STORED, "through pod {ordinal}");
                for probe in ["livenessProbe", "readinessProbe"] {
                    assert!(self.pods.passes(ordinal, probe), "pod {ordinal}: {probe}");
                }
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

fn set(pods: &Pods, ordinal: usize, key: usize) -> String {
    pods.exchange(ordinal, "redis", &format!("SET {key} value\r\nQUIT\r\n")).unwrap()
}

fn seconds(value: &Value) -> Duration {
    Duration::from_secs(value.as_u64().unwrap())
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_rollout_with_stale_dns_never_loses_a_quorum() {
    let Some(mut pods) = Pods::new("replicas=3") else { return };
    pods.scale(3);
    let cluster = settle(&pods);
    wait_for("the Redis database exists", || (set(&pods, 0, 0) == STORED).then_some(()));
    let endpoints = pods.ordinals().collect();
    let mut rollout = Rollout { pods, endpoints, expiries: Vec::new(), writes: 0 };
    rollout.replace(2, [(0, DNS_TTL), (1, DNS_TTL)]);
    // Caches expire independently. Here only the pod that stops next has the new address.
    rollout.replace(1, [(0, Duration::ZERO), (2, DNS_TTL)]);
    rollout.replace(0, [(1, DNS_TTL), (2, DNS_TTL)]);
    assert_eq!(settle(&rollout.pods), cluster);
    println!("all {} writes succeeded", rollout.writes);
}
