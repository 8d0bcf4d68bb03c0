//! Linearizability of calls on many independent objects, checked key by key.

use std::collections::BTreeMap;

use super::{Call, Unexplained, check};
use crate::model::Model;

type KeyedCall<K, I, O> = Call<(K, I), O>;

/// Checks calls whose input is `(key, input)`. Each key is a separate instance of `model`.
///
/// ```
/// use kvorum_history::Moment;
/// use kvorum_history::linearizability::{Call, check_by_key};
/// use kvorum_history::model::text::{Input, Output, Text};
///
/// let call = |input, at, output| {
///     Call { process: 0, input, invoked: Moment(at), returned: Some((Moment(at + 1), output)) }
/// };
/// let calls = [
///     call(("x", Input::Append("a".into())), 0, Output::Written),
///     call(("y", Input::Read), 2, Output::Text("".into())),
///     call(("x", Input::Read), 4, Output::Text("".into())),
/// ];
/// let error = check_by_key(&Text, &calls).unwrap_err();
/// assert_eq!(error.stuck().unwrap().prefix, [0, 2]);
/// ```
///
/// # Errors
/// The violation of the first non-linearizable key in key order, with indices into `calls`. An
/// undecided key is reported only if no key is known to be non-linearizable.
///
/// # Panics
/// If a call returned before it was invoked.
pub fn check_by_key<K: Ord, M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    calls: &[KeyedCall<K, M::Input, M::Output>],
) -> Result<(), Unexplained> {
    let mut keys: BTreeMap<&K, Vec<usize>> = BTreeMap::new();
    for (index, call) in calls.iter().enumerate() {
        keys.entry(&call.input.0).or_default().push(index);
    }
    let without_key = |index: &usize| {
        let Call { process, input: (_, input), invoked, returned } = &calls[*index];
        let (input, returned) = (input.clone(), returned.clone());
        Call { process: *process, input, invoked: *invoked, returned }
    };
    let mut verdict = Ok(());
    for indices in keys.values() {
        match check(model, &indices.iter().map(without_key).collect::<Vec<_>>()) {
            Ok(_) => {}
            Err(Unexplained::Stuck(stuck)) => {
                return Err(Unexplained::Stuck(stuck.map(|call| indices[call])));
            }
            Err(undecided) => verdict = verdict.and(Err(undecided)),
        }
    }
    verdict
}
