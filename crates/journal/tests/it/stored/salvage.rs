//! Reading a copy without a leader.

use kvorum_journal::{Config, Salvage, Salvaged};

use super::{Call, PAGES, Stored};

#[derive(Debug, Default, PartialEq)]
pub(super) struct Salvages {
    pub(super) value_bytes: Vec<usize>,
    pages: u32,
    incomplete: Vec<bytes::Bytes>,
}

pub(super) fn salvage(stored: &Stored) -> Salvages {
    let mut salvage = Salvage::new(Config::default().slots);
    let mut all = Salvages::default();
    while let Some(step) = salvage.advance() {
        match step {
            Salvaged::Read(range) => salvage.complete(stored.scan(&range)).expect("it is intact"),
            Salvaged::Rows(rows) => {
                all.value_bytes.extend(rows.iter().map(|found| found.row.value.len()));
            }
            Salvaged::Pages(before, pages) => {
                assert_eq!(before.count, all.pages);
                for page in pages {
                    assert_eq!(page, all.pages.to_string());
                    all.pages += 1;
                }
            }
            Salvaged::Incomplete(key) => all.incomplete.push(key),
            other => unreachable!("{other:?}"),
        }
    }
    all
}

#[test]
fn the_entries_that_are_not_flushed_count() {
    let mut stored = Stored::new(Config::default());
    stored.call(Call::Put(250, 1));
    stored.flush();
    for call in [Call::Put(2, 7), Call::Delete(0), Call::Delete(200), Call::PutPages] {
        stored.call(call);
    }
    let value_bytes = [&[7][..], &[1; 247], &[0]].concat();
    assert_eq!(salvage(&stored), Salvages { value_bytes, pages: PAGES, incomplete: Vec::new() });
}

#[test]
fn a_value_without_one_of_its_pages_is_named_and_left_out() {
    for lost in [0, 1234, PAGES - 1] {
        let mut stored = Stored::new(Config::default());
        stored.call(Call::Put(1, 3));
        stored.call(Call::PutPages);
        stored.flush();
        let page = [&1_u128.to_be_bytes()[..], &lost.to_be_bytes()].concat();
        stored.registers.retain(|key, _| !key.ends_with(&page));
        let found = salvage(&stored);
        assert_eq!(found.value_bytes, [3]);
        assert_eq!(found.incomplete, ["paged"]);
    }
}
