//! Derives the periods in which nodes were not up from a run's events.

use crate::report::schema::Event;

/// A period in which a node was not up.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Fault {
    pub(crate) node: String,
    pub(crate) state: String,
    /// In seconds since the start of the run.
    pub(crate) from: f64,
    /// `None` if the fault lasted until the end of the run.
    pub(crate) to: Option<f64>,
}

/// Converts events to faults, ordered by start time. Omits faults that ended before the run
/// started.
pub(crate) fn faults(events: &[Event]) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for Event { at, node, state } in events {
        let open = faults.iter_mut().find(|fault| fault.node == *node && fault.to.is_none());
        open.into_iter().for_each(|fault| fault.to = Some(*at));
        if state != "up" {
            let (node, state) = (node.clone(), state.clone());
            faults.push(Fault { node, state, from: *at, to: None });
        }
    }
    faults.retain(|fault| fault.to.is_none_or(|to| to > 0.0));
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_lasts_until_the_next_state_change() {
        let events = [
            (0.0, "n3", "down"),
            (0.0, "n3", "up"),
            (1.0, "n1", "unreachable"),
            (2.0, "n2", "down"),
            (3.0, "n1", "down"),
            (4.0, "n1", "up"),
        ];
        let event = |(at, node, state): (f64, &str, &str)| Event {
            at,
            node: node.into(),
            state: state.into(),
        };
        let faults: Vec<_> = faults(&events.map(event))
            .into_iter()
            .map(|fault| (fault.node + " " + &fault.state, fault.from, fault.to))
            .collect();
        assert_eq!(
            faults,
            [
                ("n1 unreachable".into(), 1.0, Some(3.0)),
                ("n2 down".into(), 2.0, None),
                ("n1 down".into(), 3.0, Some(4.0)),
            ]
        );
    }
}
