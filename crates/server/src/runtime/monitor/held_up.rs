//! Finds the databases that slow commands often hold up. Their leader gossips the names, so that
//! every node warns of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kvorum_cluster::View;
use kvorum_frontend::HeldUp;

use super::Sources;
use super::labels::Announcer;

const LABEL: &str = "held-up";
/// The totals are read once a second, and compared with those of a minute before.
const READINGS: usize = 60;
/// The warning starts at this much of a minute. It ends at half of that, so that it does not flap.
const TOO_LONG: Duration = Duration::from_secs(3);

type Totals = BTreeMap<String, HeldUp>;

#[derive(Default)]
struct Detector {
    /// The oldest first.
    readings: VecDeque<Totals>,
    keyspaces: Vec<String>,
}

pub(super) async fn keep_announcing(sources: &Sources) -> Option<()> {
    let mut detector = Detector::default();
    let mut announcer = Announcer::new(sources.control.clone(), LABEL);
    loop {
        detector.push(sources.usage.slow_commands.totals());
        announcer.announce(detector.keyspaces.join(" ")).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// For `health` and `status`.
pub(crate) fn warnings(view: &View) -> Vec<String> {
    let keyspaces: BTreeSet<&str> = view.label_words(LABEL).collect();
    let warning = |keyspace| {
        format!(
            "{keyspace} is often held up: its clients have waited for slow commands for seconds \
             of the last minute; `kvctl clients` names the commands and who sent them"
        )
    };
    keyspaces.into_iter().map(warning).collect()
}

impl Detector {
    fn push(&mut self, totals: Totals) {
        let oldest = self.readings.front().unwrap_or(&totals);
        let held_up = totals.iter().filter(|(keyspace, total)| {
            let before = oldest.get(*keyspace).copied().unwrap_or_default();
            let limit = if self.keyspaces.contains(keyspace) { TOO_LONG / 2 } else { TOO_LONG };
            total.time.saturating_sub(before.time) >= limit
        });
        self.keyspaces = held_up.map(|(keyspace, _)| keyspace.clone()).collect();
        if self.readings.len() == READINGS {
            self.readings.pop_front();
        }
        self.readings.push_back(totals);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_minute_counts() {
        let mut detector = Detector::default();
        let mut total = HeldUp::default();
        let mut is_reported_after_a_minute = |ms_per_second| {
            for _ in 0..=READINGS {
                total.time += Duration::from_millis(ms_per_second);
                detector.push([("db0".to_owned(), total)].into());
            }
            detector.keyspaces == ["db0"]
        };
        let reported = [40, 40, 60, 40, 20].map(&mut is_reported_after_a_minute);
        assert_eq!(reported, [false, false, true, true, false]);
    }
}
