//! The text of `kvctl bigkeys`, and the table that `top` shares with it.

use kvorum_cli::internal::{Align, Cell, Table, size};
use kvorum_client::{BigKey, BigKeys};

use super::figures::{ABSENT, byte_rate, cut, escaped, gaps, name, rate, signed};

/// Columns to drop if the table is too wide, least useful first.
pub(super) const OPTIONAL_COLUMNS: [&str; 5] =
    ["BYTES/S", "TYPE", "KEYSPACE", "LENGTH/S", "LENGTH"];

/// The table of the keys, and that of the streams' groups.
pub fn text(big: &BigKeys) -> String {
    if big.keys.is_empty() {
        return "no keys of 1 KiB or more\n".to_owned();
    }
    let keys = table(&big.keys, usize::MAX).render(false);
    if big.keys.iter().all(|key| key.groups.as_ref().is_none_or(Vec::is_empty)) {
        return keys;
    }
    let mut groups = Table::new([
        ("LAG", Align::Right),
        ("PENDING", Align::Right),
        ("CONSUMERS", Align::Right),
        ("KEYSPACE", Align::Left),
        ("STREAM", Align::Left),
        ("GROUP", Align::Left),
    ]);
    for key in &big.keys {
        for group in key.groups.iter().flatten() {
            groups.row([
                group.lag.map_or(ABSENT.into(), Cell::from),
                group.pending.into(),
                group.consumers.into(),
                escaped(&key.keyspace).into(),
                name(key.key.as_ref()).into(),
                escaped(&group.name).into(),
            ]);
        }
    }
    format!("{keys}\n{}", groups.render(false))
}

/// Notes on the nodes and names that the tables leave out.
pub fn notes(big: &BigKeys) -> Vec<String> {
    gaps(&big.members, big.keys.iter().any(|key| key.key.is_none()))
}

/// Puts the fastest-growing key first.
pub fn sort_by_growth(keys: &mut [BigKey]) {
    keys.sort_by(|a, b| b.bytes_per_second.total_cmp(&a.bytes_per_second));
}

/// The fastest-growing keys in up to half of the rows, and the largest in the rest.
pub(super) fn most_notable(keys: &[BigKey], rows: usize) -> Vec<BigKey> {
    let mut chosen: Vec<_> =
        keys.iter().filter(|key| key.bytes_per_second > 0.0).cloned().collect();
    sort_by_growth(&mut chosen);
    chosen.truncate(rows.div_ceil(2));
    let largest = keys.iter().filter(|key| !chosen.contains(key)).take(rows - chosen.len());
    let largest: Vec<_> = largest.cloned().collect();
    [chosen, largest].concat()
}

/// Keys are cut to `key_width`.
pub(super) fn table(keys: &[BigKey], key_width: usize) -> Table {
    let mut table = Table::new([
        ("TYPE", Align::Left),
        ("LENGTH", Align::Right),
        ("LENGTH/S", Align::Right),
        ("BYTES", Align::Right),
        ("BYTES/S", Align::Right),
        ("KEYSPACE", Align::Left),
        ("BIG KEY", Align::Left),
    ]);
    for key in keys {
        table.row([
            escaped(&key.value_type).into(),
            key.length.map_or(ABSENT.into(), Cell::from),
            key.length.map_or(ABSENT.into(), |_| signed(key.elements_per_second, rate).into()),
            size(key.bytes).into(),
            signed(key.bytes_per_second, byte_rate).into(),
            escaped(&key.keyspace).into(),
            cut(&name(key.key.as_ref()), key_width).into(),
        ]);
    }
    table
}
