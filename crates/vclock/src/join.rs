//! Generic merge and comparison of sorted sequences.

use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::Causality;

/// Merges `incoming` into `items`. Both must be strictly ascending. `order` compares an item with a
/// new element, `meet` combines equal ones, and `admit` converts a new element that has no equal.
/// O(items + incoming), in place, and allocates only for admitted elements.
pub(crate) fn merge_into<T, N>(
    items: &mut Vec<T>,
    incoming: impl IntoIterator<Item = N>,
    order: impl Fn(&T, &N) -> Ordering,
    mut meet: impl FnMut(&mut T, N),
    mut admit: impl FnMut(N) -> T,
    sorted: impl Fn(&T, &T) -> Ordering,
) {
    let known = items.len();
    let mut index = 0;
    for new in incoming {
        // Admitted elements are appended, and form a second sorted run.
        let found = loop {
            if index == known {
                break false;
            }
            match order(&items[index], &new) {
                Ordering::Less => index += 1,
                Ordering::Equal => break true,
                Ordering::Greater => break false,
            }
        };
        if found {
            meet(&mut items[index], new);
        } else {
            items.push(admit(new));
        }
    }
    let in_order =
        known == 0 || known == items.len() || sorted(&items[known - 1], &items[known]).is_lt();
    if !in_order {
        // Two ascending runs: the sort finds them and merges them in linear time.
        items.sort_by(sorted);
    }
}

/// Compares two sequences that are strictly ascending under `order`. A side is ahead if it has an
/// item that the other is missing, or if `ahead` reports so for a common item. Stops once both are
/// ahead. O(left + right).
pub(crate) fn compare_sorted<T>(
    left: &[T],
    right: &[T],
    order: impl Fn(&T, &T) -> Ordering,
    ahead: impl Fn(&T, &T) -> (bool, bool),
) -> Causality {
    let (mut left, mut right) = (left.iter(), right.iter());
    let (mut next_left, mut next_right) = (left.next(), right.next());
    let (mut left_ahead, mut right_ahead) = (false, false);
    while !(left_ahead && right_ahead) {
        let (Some(l), Some(r)) = (next_left, next_right) else {
            left_ahead |= next_left.is_some();
            right_ahead |= next_right.is_some();
            break;
        };
        match order(l, r) {
            Ordering::Less => {
                left_ahead = true;
                next_left = left.next();
            }
            Ordering::Greater => {
                right_ahead = true;
                next_right = right.next();
            }
            Ordering::Equal => {
                let (l, r) = ahead(l, r);
                left_ahead |= l;
                right_ahead |= r;
                next_left = left.next();
                next_right = right.next();
            }
        }
    }
    Causality::of(left_ahead, right_ahead)
}
