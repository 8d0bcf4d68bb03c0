use proptest::prelude::*;

use super::*;
use crate::Moment;
use crate::linearizability::check;

pub(crate) type StoreCall = Call<Input<u8, u8>, Output<u8>>;

/// Short histories on two keys, with tied timestamps and indeterminate calls.
pub(crate) fn histories() -> impl Strategy<Value = Vec<StoreCall>> {
    let value = || prop::option::of(0..2_u8);
    let parts = (0..4, 0..2_u8, value(), value(), any::<bool>(), 0..8_u64, 0..5_u64);
    let call = parts.prop_map(|(kind, key, old, new, swapped, at, length)| {
        let (input, output) = match (kind, new) {
            (0, _) => (Input::Get(key), Output::Value(old)),
            (1, _) => (Input::Cas { key, old, new }, Output::Swapped(swapped)),
            (_, Some(new)) => (Input::Put(key, new), Output::Written),
            (_, None) => (Input::Delete(key), Output::Written),
        };
        let returned = (length < 4).then_some((Moment(at + length), output));
        Call { process: at, input, invoked: Moment(at), returned }
    });
    prop::collection::vec(call, 0..7)
}

/// Tries every order on an array, without any of the crate's models.
fn has_order(store: [Option<u8>; 2], calls: &[StoreCall]) -> bool {
    let can_be_first = |index: usize| {
        let mut rest = calls.to_vec();
        let call = rest.remove(index);
        let mut store = store;
        let cell = &mut store[usize::from(*call.input.key())];
        let (output, value) = match call.input {
            Input::Get(_) => (Output::Value(*cell), *cell),
            Input::Put(_, value) => (Output::Written, Some(value)),
            Input::Delete(_) => (Output::Written, None),
            Input::Cas { old, new, .. } if old == *cell => (Output::Swapped(true), new),
            Input::Cas { .. } => (Output::Swapped(false), *cell),
        };
        *cell = value;
        rest.iter().flat_map(|other| &other.returned).all(|(at, _)| *at >= call.invoked)
            && call.returned.is_none_or(|(_, seen)| seen == output)
            && has_order(store, &rest)
    };
    calls.iter().all(|call| call.returned.is_none()) || (0..calls.len()).any(can_be_first)
}

proptest! {
    #[test]
    fn checking_by_key_agrees_with_trying_every_order(calls in histories()) {
        let expected = has_order([None; 2], &calls);
        let verdict = KeyValue::new().check(&calls);
        prop_assert_eq!(verdict.is_ok(), expected);
        prop_assert_eq!(check(&KeyValue::new(), &calls).is_ok(), expected);
        if let Err(error) = verdict {
            let stuck = error.stuck().unwrap();
            let prefix: Vec<_> = stuck.prefix.iter().map(|call| calls[*call].clone()).collect();
            let key = calls[stuck.call].input.key();
            prop_assert!(prefix.iter().all(|call| call.input.key() == key));
            prop_assert!(!has_order([None; 2], &prefix));
        }
    }
}
