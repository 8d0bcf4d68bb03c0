//! Decides which keys are hot, from the members' summaries of sampled requests.

use kvorum_cluster::View;
use kvorum_monitor::HotKey;
use kvorum_ring::{Placement, Token};

use super::{HotKeysReport, KeyId, KeySummary, SAMPLE_ONE_IN, SUMMARY_KEYS};

/// A hot key certainly takes this share of the reads or of the writes. It is above the error of a
/// summary, which is at most one part in [`SUMMARY_KEYS`].
const HOT_SHARE: f64 = 0.02;
/// With fewer samples, the estimate of the sampling error below does not hold.
const MIN_SAMPLES: u64 = 16;
/// The sampling error that is allowed for, in standard deviations.
const DEVIATIONS: f64 = 3.0;
/// The maximum number of hot keys for reads, and for writes.
const MAX_KEYS: usize = 20;

/// A member's summary, and the requests per second that one of its samples stands for.
type Scaled<'a> = (&'a KeySummary, f64);

/// The hot keys, the highest rate first, with their names.
pub(crate) fn hot_keys(reports: &[&HotKeysReport], view: &View) -> Vec<HotKey> {
    let scale = |it: &HotKeysReport| SAMPLE_ONE_IN as f64 / it.duration.as_secs_f64().max(1.0);
    let reads: Vec<Scaled<'_>> = reports.iter().map(|it| (&it.reads, scale(it))).collect();
    let writes: Vec<Scaled<'_>> = reports.iter().map(|it| (&it.writes, scale(it))).collect();
    let mut keys = select("read", &reads, view);
    keys.extend(select("write", &writes, view));
    keys.sort_by(|a, b| b.per_second.total_cmp(&a.per_second));
    keys
}

/// The merged summary only provides the candidates, because the members' windows differ in length.
fn select(access: &str, summaries: &[Scaled<'_>], view: &View) -> Vec<HotKey> {
    let Some(layout) = &view.layout else { return Vec::new() };
    let mut merged = KeySummary::new(SUMMARY_KEYS);
    summaries.iter().for_each(|(summary, _)| merged.merge(summary));
    let total: f64 = summaries.iter().map(|(it, scale)| it.total() as f64 * scale).sum();
    let hot = merged.frequent(HOT_SHARE / 2.0, MIN_SAMPLES).filter_map(|entry| {
        let Rates { least, most, bytes } = rates(entry.key, summaries);
        let noise = least * DEVIATIONS / (entry.guaranteed() as f64).sqrt();
        if least - noise < total * HOT_SHARE {
            return None;
        }
        let partition = match view.catalog.placement(entry.key.keyspace) {
            // Unlike the label, the token covers all of a long key.
            Placement::Key => {
                let part = layout.hash_space().of(Token(entry.key.token));
                view.catalog.in_pool(entry.key.keyspace, part)
            }
            _ => view.partition_in(entry.key.keyspace, &entry.label.start)?,
        };
        let name = |index: u16| layout.members()[usize::from(index)].name.to_string();
        let per_second = f64::midpoint(least, most);
        let mut hot = HotKey::default();
        hot.keyspace = view.catalog.by_id(entry.key.keyspace)?.name.to_string();
        hot.key = Some(entry.label.start.clone());
        hot.truncated = entry.label.is_truncated;
        hot.access = access.to_owned();
        hot.per_second = per_second;
        hot.error_per_second = (most - least) / 2.0 + noise;
        hot.share = per_second / total;
        hot.bytes_per_second = bytes * per_second / least;
        hot.partition = partition.0.into();
        hot.replicas = layout.holders(partition).into_iter().map(name).collect();
        Some(hot)
    });
    hot.take(MAX_KEYS).collect()
}

/// The bounds on a key's requests per second, and the bytes per second of the lower one.
#[derive(Default)]
struct Rates {
    least: f64,
    most: f64,
    bytes: f64,
}

fn rates(key: KeyId, summaries: &[Scaled<'_>]) -> Rates {
    let mut rates = Rates::default();
    for (summary, scale) in summaries {
        let entry = summary.entries().iter().find(|entry| entry.key == key);
        let (least, most, bytes) =
            entry.map_or((0, summary.floor(), 0), |it| (it.guaranteed(), it.count, it.weight));
        rates.least += least as f64 * scale;
        rates.most += most as f64 * scale;
        rates.bytes += bytes as f64 * scale;
    }
    rates
}
