use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{Catalog, Layout, LayoutMember, View};
use kvorum_monitor::{HotKey, Respondent};
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::{Partitions, Replication, Token};

use super::*;

fn member(samples: &[Option<Sample>]) -> (Respondent, Option<StatsReport>) {
    let report = samples.first().cloned().map(|recent| StatsReport {
        recent,
        history: samples.to_vec(),
        ..StatsReport::default()
    });
    (Respondent::default(), report)
}

fn sample(duration_ms: u64, reads: u64, latency_us: u64) -> Option<Sample> {
    let read_latency = [(Duration::from_micros(latency_us), reads)].into_iter().collect();
    Some(Sample { duration_ms, reads, read_latency, ..Sample::default() })
}

#[test]
fn totals_add_rates_and_merge_histograms() {
    let members = vec![member(&[sample(5000, 900, 128)]), member(&[sample(1000, 100, 8192)])];
    let total = merge_stats(members, &[], 1).total.unwrap();
    assert_eq!((total.reads, total.write_latency), (180.0 + 100.0, None));
    let latency = total.latency.unwrap();
    let (p50_us, p99_us) = (latency.p50.as_micros(), latency.p99.as_micros());
    assert!((120..=128).contains(&p50_us) && (7680..=8192).contains(&p99_us), "{total:?}");
}

#[test]
fn missing_data_is_absent_and_each_point_counts_its_members() {
    let one = || sample(1000, 10, 100);
    let members = vec![member(&[one(), None, one()]), member(&[one()]), member(&[])];
    let stats = merge_stats(members, &[], 5);
    let points: Vec<_> = stats
        .history
        .iter()
        .map(|point| (point.age.as_secs(), point.members, point.traffic.as_ref().unwrap().reads))
        .collect();
    assert_eq!(points, [(10, 1, 10.0), (0, 2, 20.0)]);
    let silent = &stats.members[2];
    assert!(silent.gauges.is_none() && silent.traffic.is_none() && silent.activity.is_none());
    assert_eq!(merge_stats(vec![member(&[]), member(&[None])], &[], 0).total, None);
}

#[test]
fn the_step_is_the_shortest_that_covers_the_window() {
    let steps = [0, 1, 120, 121, 900, 3600, u64::MAX].map(|it| step_for(Duration::from_secs(it)));
    assert_eq!(steps, [0, 1, 1, 5, 15, 30, 30]);
}

/// The hot keys of members that have each sampled these reads over so many seconds.
fn hot(members: &[(u64, Vec<u32>)]) -> Vec<HotKey> {
    let id = NodeId(1);
    let member =
        LayoutMember { id, name: "n1".into(), dc: "dc".into(), rack: "r".into(), weight: 1 };
    let partitions = Partitions::new(4).unwrap();
    let layout = Layout::found(partitions, &Replication::PerCentre(1), vec![member]).unwrap();
    let catalog = Arc::new(Catalog::default());
    let keyspace: KeyspaceId = catalog.keyspaces()[0].id;
    let view = View::new(id, None, Some(Arc::new(layout)), catalog, Default::default(), "dc", None);
    let report = |(seconds, keys): &(u64, Vec<u32>)| {
        let (mut reads, writes) = (KeySummary::new(SUMMARY_KEYS), KeySummary::new(SUMMARY_KEYS));
        for key in keys.iter().map(u32::to_string) {
            let id = KeyId { token: Token::of(key.as_bytes()).0, keyspace };
            reads.record(id, 100, || KeyLabel::of(key.as_bytes()));
        }
        HotKeysReport { duration: Duration::from_secs(*seconds), reads, writes }
    };
    let reports: Vec<_> = members.iter().map(report).collect();
    hot_keys(&reports.iter().collect::<Vec<_>>(), &view)
}

/// Distinct keys, except that one in `period` is the key 0.
fn skewed(samples: u32, period: u32) -> Vec<u32> {
    (0..samples).map(|at| if at % period == 0 { 0 } else { at }).collect()
}

#[test]
fn a_hot_key_has_its_rate_summed_over_windows_of_different_lengths() {
    let [key] = &hot(&[(10, skewed(1000, 20)), (20, skewed(2000, 20))])[..] else { panic!() };
    assert_eq!((key.key.as_deref(), key.access.as_str()), (Some(&b"0"[..]), "read"));
    assert_eq!((key.per_second, key.bytes_per_second, key.share), (160.0, 16_000.0, 0.05));
    assert_eq!(key.replicas, ["n1"]);
}

#[test]
fn even_load_few_samples_and_chance_make_no_key_hot() {
    assert_eq!(hot(&[(10, (0..50_000).map(|at| at % 100).collect())]), []);
    assert_eq!(hot(&[(10, vec![0; 15])]), []);
    // 2.5% of 1,000 samples is within the sampling error of 2%.
    assert_eq!(hot(&[(10, skewed(1000, 40))]), []);
    assert_eq!(hot(&[(10, skewed(100_000, 40))]).len(), 1);
}
