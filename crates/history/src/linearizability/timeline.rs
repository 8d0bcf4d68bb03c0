//! The real-time order of invocations and returns, without inputs or results.

use super::Call;

/// The interval between a call's invocation and its return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// The index of the call in the caller's slice.
    pub(super) call: usize,
    /// The number of returns before the invocation.
    pub(super) after: usize,
    /// The number of returns before the call's own return.
    pub(super) returned: Option<usize>,
}

/// The spans in invocation order. The search identifies calls by their index in this order.
#[derive(Clone, Debug)]
pub(super) struct Timeline {
    spans: Vec<Span>,
    returns: usize,
}

impl Timeline {
    /// Invocations sort before returns at the same moment, so calls that share an endpoint are
    /// concurrent.
    pub(super) fn new<I, O>(calls: &[Call<I, O>]) -> Self {
        let mut events = Vec::with_capacity(2 * calls.len());
        for (index, call) in calls.iter().enumerate() {
            events.push((call.invoked, false, index));
            if let Some((completed, _)) = call.returned {
                assert!(call.invoked <= completed, "call {index} returned before it was invoked");
                events.push((completed, true, index));
            }
        }
        events.sort_unstable();
        let mut number = vec![0; calls.len()];
        let mut timeline = Self { spans: Vec::with_capacity(calls.len()), returns: 0 };
        for (_, is_return, call) in events {
            if is_return {
                timeline.spans[number[call]].returned = Some(timeline.returns);
                timeline.returns += 1;
            } else {
                number[call] = timeline.spans.len();
                timeline.spans.push(Span { call, after: timeline.returns, returned: None });
            }
        }
        timeline
    }

    pub(super) fn spans(&self) -> &[Span] {
        &self.spans
    }

    pub(super) fn returns(&self) -> usize {
        self.returns
    }

    /// Returns the prefix that ends with the first `returns` returns.
    pub(super) fn prefix(&self, returns: usize) -> Self {
        let mut spans =
            self.spans[..self.spans.partition_point(|span| span.after < returns)].to_vec();
        for span in &mut spans {
            span.returned = span.returned.filter(|number| *number < returns);
        }
        Self { spans, returns }
    }
}
