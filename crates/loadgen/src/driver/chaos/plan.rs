//! Parses the script of `--chaos`.

use std::str::FromStr;
use std::time::Duration;

use kvorum_cli::duration;

use crate::Error;

/// The size limit of a script.
const MAX_SCRIPT_KIB: usize = 64;
/// The upper limit of each time in a script.
const MAX_DAYS: u64 = 365;
/// How long a started node may take to appear as a process.
const START_CHECK_DELAY: Duration = Duration::from_secs(3);

/// Faults to inject into a `kvnode dev` cluster on this machine. Parse it from text such as
/// `kill n2 at 10s; start n2 at 20s; pause n3 at 30s for 5s`. In a strong keyspace, the node
/// `leader` is the leader of the first key at that time, and `start leader` restarts a killed one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChaosPlan(Vec<Step>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) at: Duration,
    pub(crate) node: String,
    pub(crate) action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Kill,
    Start,
    /// Checks that the node has started.
    Check,
    Pause,
    /// The end of a pause.
    Resume,
}

impl FromStr for ChaosPlan {
    type Err = Error;

    fn from_str(text: &str) -> Result<ChaosPlan, Error> {
        ChaosPlan::parse(text).map_err(Error::Invalid)
    }
}

impl ChaosPlan {
    fn parse(text: &str) -> Result<ChaosPlan, String> {
        if text.len() > MAX_SCRIPT_KIB << 10 {
            return Err(format!("a script must not exceed {MAX_SCRIPT_KIB} KiB"));
        }
        let steps = text.split(';').map(str::trim).filter(|step| !step.is_empty());
        let mut steps = steps.map(steps_of).collect::<Result<Vec<_>, _>>()?.concat();
        if steps.is_empty() {
            return Err("expected a script such as kill n2 at 10s; start n2 at 20s".into());
        }
        steps.sort_by_key(|step| step.at);
        Ok(ChaosPlan(steps))
    }
}

impl ChaosPlan {
    pub(crate) fn steps(&self) -> &[Step] {
        &self.0
    }

    /// Returns a warning if any fault is scheduled after the end of a run of `length`.
    pub(crate) fn late_step_warning(&self, length: Duration) -> Option<String> {
        let is_late = |step: &&Step| {
            step.at >= length && matches!(step.action, Action::Kill | Action::Start | Action::Pause)
        };
        let Step { at, node, .. } = self.0.iter().find(is_late)?;
        Some(format!(
            "note: --chaos has a step for {node} at {at:?}, but the run ends after {length:?}; \
             later steps are skipped"
        ))
    }
}

/// Parses one command. `start` and `pause` expand to two steps each.
fn steps_of(text: &str) -> Result<Vec<Step>, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let (node, at, actions) = match words[..] {
        ["kill", node, "at", at] => (node, at, vec![(Duration::ZERO, Action::Kill)]),
        ["start", node, "at", at] => {
            (node, at, vec![(Duration::ZERO, Action::Start), (START_CHECK_DELAY, Action::Check)])
        }
        ["pause", node, "at", at, "for", length] => {
            let length = bounded(duration::parse_positive(length)?)?;
            (node, at, vec![(Duration::ZERO, Action::Pause), (length, Action::Resume)])
        }
        _ => {
            return Err(format!(
                "invalid step `{text}`; expected kill NODE at 10s, start NODE at 20s, or pause \
                 NODE at 30s for 5s"
            ));
        }
    };
    let at = bounded(duration::parse(at)?)?;
    let step =
        |(after, action): (Duration, Action)| Step { at: at + after, node: node.into(), action };
    Ok(actions.into_iter().map(step).collect())
}

fn bounded(time: Duration) -> Result<Duration, String> {
    if time > Duration::from_secs(MAX_DAYS * 86_400) {
        return Err(format!("a time must not exceed {MAX_DAYS} days"));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::random::Random;

    #[test]
    fn random_scripts_give_ordered_bounded_steps_or_an_error() {
        let times = ["0s", "1ms", "90s", "365d", "366d", "18446744073709551615s", "-1s", "\u{e9}"];
        for seed in 0..2000 {
            let mut random = Random::new(seed, 0);
            let (mut script, mut steps, mut is_valid) = (String::new(), 0, true);
            for _ in 0..=random.below(3) {
                let [at, length] = [(); 2].map(|()| random.below(8) as usize);
                let (text, count, is_length_valid) = match random.below(3) {
                    0 => (format!("kill n1 at {};", times[at]), 1, true),
                    1 => (format!(" start n2  at {} ;", times[at]), 2, true),
                    _ => (
                        format!("pause n3 at {} for {};", times[at], times[length]),
                        2,
                        (1..4).contains(&length),
                    ),
                };
                script += &text;
                steps += count;
                is_valid &= at < 4 && is_length_valid;
            }
            let parsed = script.parse::<ChaosPlan>().ok();
            assert_eq!(parsed.map(|plan| plan.0.len()), is_valid.then_some(steps), "{script}");
            let mut corrupt = script.clone().into_bytes();
            corrupt[random.below(script.len() as u64) as usize] = random.next() as u8;
            for text in [&script[..], &String::from_utf8_lossy(&corrupt)] {
                let Ok(ChaosPlan(steps)) = text.parse() else { continue };
                assert!(steps.is_sorted_by_key(|step| step.at), "{text}");
                assert!(steps.iter().all(|step| step.at.as_secs() <= 730 * 86_400), "{text}");
            }
        }
        assert!(
            "kill n1 at 1s;"
                .repeat(5000)
                .parse::<ChaosPlan>()
                .unwrap_err()
                .to_string()
                .contains("64 KiB")
        );
    }

    #[test]
    fn steps_after_the_end_of_the_run_cause_a_warning() {
        let plan: ChaosPlan = "pause n3 at 1s for 5s; start n2 at 3s".parse().unwrap();
        assert_eq!(
            plan.late_step_warning(Duration::from_secs(4)),
            None,
            "late resumes and checks need no warning"
        );
        let note = plan.late_step_warning(Duration::from_secs(3)).unwrap();
        assert!(note.contains("for n2 at 3s") && note.contains("after 3s"), "{note}");
    }

    #[test]
    fn steps_are_sorted_by_time() {
        let plan: ChaosPlan =
            "pause n3 at 30s for 5s; kill n2 at 10s;start n2 at 20s;".parse().unwrap();
        let second = Duration::from_secs;
        let expected = [
            (10, "n2", Action::Kill),
            (20, "n2", Action::Start),
            (23, "n2", Action::Check),
            (30, "n3", Action::Pause),
            (35, "n3", Action::Resume),
        ];
        let expected =
            expected.map(|(at, node, action)| Step { at: second(at), node: node.into(), action });
        assert_eq!(plan.0, expected);
    }

    #[test]
    fn invalid_plans_are_rejected() {
        for text in ["", ";", "kill n2", "kill n2 at 10", "burn n2 at 1s", "pause n2 at 1s"] {
            assert!(text.parse::<ChaosPlan>().is_err(), "{text}");
        }
    }
}
