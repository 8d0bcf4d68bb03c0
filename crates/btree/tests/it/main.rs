//! The tree against naive models, the cost of its operations, and corrupt pages.
#![cfg(test)]

mod corruption;

use std::collections::BTreeMap;
use std::ops::Range;
use std::slice;

use bytes::Bytes;
use kvorum_btree::{Edit, Error, Memory, Pages, Space, Tree, verify};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

#[derive(Default)]
struct Counted {
    memory: Memory,
    reads: usize,
    read_bytes: usize,
    writes: usize,
    written_bytes: usize,
}

impl Pages for Counted {
    fn read(&mut self, number: u32) -> Result<Bytes, Error> {
        self.reads += 1;
        self.memory.read(number).inspect(|image| self.read_bytes += image.len())
    }

    fn write(&mut self, number: u32, image: Bytes) -> Result<(), Error> {
        self.writes += 1;
        self.written_bytes += image.len();
        self.memory.write(number, image)
    }

    fn space(&mut self) -> &mut Space {
        self.memory.space()
    }
}

/// A key that shares a prefix of up to 3,000 bytes with its neighbours.
fn key(number: usize) -> Vec<u8> {
    let padding = if number < 20 { 3000 } else { number / 500 * 40 };
    format!("{}{number}", "k".repeat(padding)).into()
}

fn wide(ranks: &Range<usize>) -> Range<u64> {
    ranks.start as u64..ranks.end as u64
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_tree_agrees_with_a_sorted_map(
        steps in vec((0..3000usize, 0..10u32, 1..9usize, 0..16u32, any::<[Index; 2]>()), 30),
    ) {
        let pages = &mut Memory::default();
        let mut tree = Tree::default();
        let mut model = BTreeMap::new();
        for (first, count, stride, size, ends) in steps {
            let value = (size < 13).then(|| vec![first as u8; (1 << size) - 1]);
            let keys = (first..).step_by(stride).take(1 << count).map(|number| key(number % 3000));
            let changes: BTreeMap<_, _> = keys.map(|key| (key, value.clone())).collect();
            tree.update(pages, &changes)?;
            model.extend(changes);
            model.retain(|_, value| value.is_some());
            let found = tree.search(pages, &key(first + 1))?;
            assert_eq!(found.rank, model.range(..key(first + 1)).count() as u64);
            assert_eq!(found.value.map(Vec::from), model.get(&key(first + 1)).cloned().flatten());
            for key in [key(first), key(first + 1)] {
                let located = tree.locate(pages, &key)?;
                let size = model.get(&key).map(|value| value.as_ref().unwrap().len() as u64);
                assert_eq!(located.value_bytes, size);
                assert_eq!(located.rank, model.range(..key).count() as u64);
            }
            let mut keys = model.keys();
            tree.scan_keys(pages, 0..u64::MAX, |key, _| keys.next().unwrap() == key)?;
            assert_eq!(keys.next(), None);

            let ends = ends.map(|end| end.index(model.len() + 1));
            let ranks = ends[0].min(ends[1])..ends[0].max(ends[1]);
            let mut expected = model.iter().skip(ranks.start).take(ranks.len());
            let mut bytes = 0;
            tree.scan_back(pages, wide(&ranks), |key, value| {
                assert_eq!(expected.next_back(), Some((&key.to_vec(), &Some(value.to_vec()))));
                bytes += (key.len() + value.len()) as u64;
                true
            })?;
            assert_eq!((expected.next(), tree.bytes_in(pages, wide(&ranks))?), (None, bytes));
            if stride == 1 {
                tree.edit(pages, [Edit::remove(wide(&ranks))])?;
                let mut rank = 0..;
                model.retain(|_, _| !ranks.contains(&rank.next().unwrap()));
            }
            tree = Tree::from_bytes(&tree.to_bytes())?;
            verify(pages, slice::from_ref(&tree))?;
            assert_eq!(tree.len(), model.len() as u64);
        }
        tree.edit(pages, [Edit::remove(0..tree.len())])?;
        assert_eq!((tree, verify(pages, &[])?.len()), (Tree::default(), 0));
    }

    #[test]
    fn single_changes_agree_with_a_sorted_map(
        steps in vec((0..1500_u32, 0..500usize, any::<bool>()), 150),
    ) {
        let pages = &mut Memory::default();
        let key = |number: u32| format!("{number:030}").into_bytes();
        let record = |number: u32| (key(3 * number), Some(vec![0; 150]));
        let mut model: BTreeMap<_, _> = (0..500).map(record).collect();
        let mut tree = Tree::default();
        tree.update(pages, &model)?;
        for (number, size, is_by_rank) in steps {
            let key = key(number);
            let found = tree.search(pages, &key)?;
            let ranks = found.rank..found.rank + u64::from(found.value.is_some());
            assert_eq!(found.rank, model.range(..key.clone()).count() as u64);
            assert_eq!(found.value.map(Vec::from), model.remove(&key).flatten());
            let value = size.checked_sub(250).map(|size| vec![1; size]);
            match &value {
                _ if !is_by_rank => tree.update(pages, &[(key.clone(), value.clone())].into())?,
                Some(value) => tree.edit(pages, [Edit::replace(ranks, &key, value)])?,
                None => tree.edit(pages, [Edit::remove(ranks)])?,
            }
            if value.is_some() {
                model.insert(key, value);
            }
        }
        verify(pages, slice::from_ref(&tree))?;
        let mut expected = model.into_iter();
        tree.scan(pages, 0..u64::MAX, |key, value| {
            assert_eq!(expected.next(), Some((key.to_vec(), Some(value.to_vec()))));
            true
        })?;
        assert_eq!(expected.next(), None);
    }

    #[test]
    fn a_sequence_of_large_and_small_records_agrees_with_a_vector(
        steps in vec(vec((0..4usize, 0..3usize, 0..3usize), 1..6), 120),
    ) {
        let pages = &mut Memory::default();
        let mut tree = Tree::default();
        let mut model: Vec<Vec<u8>> = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            let mut edits = Vec::new();
            let mut next = if number % 3 == 0 { model.len().saturating_sub(3) } else { 0 };
            for (skipped, removed, size) in step {
                let start = model.len().min(next + skipped * skipped);
                next = model.len().min(start + removed / 2);
                edits.push((start..next, vec![number as u8; [10, 900, 3000][size]]));
            }
            let edit = edits.iter().map(|(ranks, value)| Edit::replace(wide(ranks), &[], value));
            tree.edit(pages, edit)?;
            for (ranks, value) in edits.into_iter().rev() {
                model.splice(ranks, [value]);
            }
        }
        verify(pages, slice::from_ref(&tree))?;
        let mut expected = model.iter();
        tree.scan(pages, 0..u64::MAX, |_, value| expected.next().unwrap() == value)?;
        assert_eq!((tree.len(), expected.next()), (model.len() as u64, None));
    }

    #[test]
    fn corrupt_pages_cause_no_panic(inputs in vec([any::<u8>(), any::<u8>(), any::<u8>()], 200)) {
        let inputs =
            inputs.iter().map(|&[page, offset, byte]| [page, offset % 64, byte >> (page % 7)]);
        assert!(inputs.filter(|input| corruption::exercise(input).is_err()).count() > 50);
    }
}

#[test]
fn cycles_false_counts_and_leaks_are_errors() {
    let pages = &mut Memory::default();
    pages.space().count = 2;
    pages.images = vec![vec![0, 0, 0].into(), vec![1, 0, 1, 0, 0].into()];
    // The totals, the height, and a link to an empty record, or to a page that links to itself.
    let mut scan =
        |root: [u8; 7]| Tree::from_bytes(&root.to_vec().into())?.scan(pages, 0..9, |_, _| true);
    assert_eq!(scan([1, 0, 1, 0, 0, 0, 0]), Ok(()));
    assert_eq!(scan([2, 0, 1, 0, 0, 0, 0]), Err(Error::Corrupt));
    assert_eq!(scan([1, 0, 2, 0, 1, 0, 0]), Err(Error::Corrupt));
    assert_eq!(verify(pages, &[]), Err(Error::Corrupt));
    let tree = Tree::from_bytes(&vec![1, 0, 1, 0, 0, 0, 0].into()).unwrap();
    pages.space().count = 1;
    assert_eq!(verify(pages, &[tree.clone(), tree]), Err(Error::Corrupt));
}

#[test]
fn the_ends_of_a_queue_are_dense_and_cheap() -> Result<(), Error> {
    let pages = &mut Counted::default();
    let mut tree = Tree::default();
    for turn in 0..8000 {
        tree.edit(pages, [Edit::insert(turn % 2 * turn, &[], &[0; 200])])?;
    }
    assert!(pages.space().count < 815 && pages.writes < 9000);
    pages.reads = 0;
    tree.edit(pages, [Edit::remove(5..7000)])?;
    assert!(pages.reads < 20, "removed leaves are not read");
    tree.edit(pages, (0..6000).map(|_| Edit::insert(0, &[], &[0; 200])))?;
    assert!(pages.space().count < 815, "numbers are reused");
    for rank in 0..700 {
        tree.edit(pages, [Edit::remove(rank..rank + 9)])?;
    }
    assert!(verify(pages, &[tree])?.len() < 200, "sparse pages merge");
    Ok(())
}

#[test]
fn an_insertion_among_a_million_writes_less_than_twice_as_much_as_among_a_thousand() {
    let written = |len: u64| {
        let pages = &mut Counted::default();
        let mut tree = Tree::default();
        let keys: Vec<_> = (0..len).map(u64::to_be_bytes).collect();
        tree.edit(pages, keys.iter().map(|key| Edit::insert(0, key, &[0; 12]))).unwrap();
        // The first round splits the full pages.
        for _ in 0..2 {
            pages.written_bytes = 0;
            for rank in (0..len).step_by(len as usize / 100) {
                tree.edit(pages, [Edit::insert(rank, &keys[rank as usize], &[])]).unwrap();
                pages.written_bytes += tree.to_bytes().len();
            }
        }
        pages.written_bytes
    };
    let [small, large] = [1000, 1_000_000].map(written);
    assert!(large < 2 * small, "{large} and {small} bytes");
}

#[test]
fn an_update_of_many_keys_reads_each_page_a_few_times() -> Result<(), Error> {
    let pages = &mut Counted::default();
    let mut tree = Tree::default();
    let keys = || (0..20_000_u32).map(|number| number.to_be_bytes().to_vec());
    tree.update(pages, &keys().map(|key| (key, Some(vec![0; 12]))).collect())?;
    pages.reads = 0;
    tree.update(pages, &keys().step_by(2).map(|key| (key, None)).collect())?;
    assert_eq!(tree.len(), 10_000);
    assert!(pages.reads < 6 * pages.memory.images.len(), "{} reads", pages.reads);
    Ok(())
}

#[test]
fn a_single_change_descends_once_and_notices_a_corrupt_leaf() -> Result<(), Error> {
    let pages = &mut Counted::default();
    let mut tree = Tree::default();
    let key = |number: u32| number.to_be_bytes().to_vec();
    tree.update(pages, &(0..20_000).map(|number| (key(number), Some(vec![0; 12]))).collect())?;
    pages.reads = 0;
    tree.update(pages, &[(key(10_010), None)].into())?;
    assert_eq!((pages.reads, tree.len()), (2, 19_999));

    // Each leaf loses its last record.
    for leaf in pages.memory.images.iter_mut().filter(|image| image[0] == 0) {
        leaf.truncate(leaf.len() - 18);
    }
    assert_eq!(tree.update(pages, &[(key(10_011), None)].into()), Err(Error::Corrupt));
    Ok(())
}

#[test]
fn large_records_are_read_only_for_their_values() -> Result<(), Error> {
    const SIZE: usize = 100_000;
    let pages = &mut Counted::default();
    let mut tree = Tree::default();
    let key = |number: u32| format!("{number:020}").into_bytes();
    tree.update(pages, &[(key(0), Some(vec![1]))].into())?;
    tree.update(pages, &(1..=100).map(|number| (key(2 * number), Some(vec![0; SIZE]))).collect())?;
    let mut queue = Tree::default();
    queue.edit(pages, [Edit::insert(0, &[], &vec![0; SIZE])])?;

    pages.read_bytes = 0;
    for number in (1..=100).step_by(11) {
        assert_eq!(tree.locate(pages, &key(2 * number))?.value_bytes, Some(SIZE as u64));
    }
    tree.scan_keys(pages, 1..101, |_, value| value.is_none())?;
    assert_eq!(tree.search(pages, &key(51))?.value, None);
    tree.update(
        pages,
        &[(key(51), Some(vec![1])), (key(60), None), (key(201), Some(vec![1]))].into(),
    )?;
    queue.edit(pages, [Edit::insert(0, &[], b"head")])?;
    queue.edit(pages, [Edit::insert(2, &[], b"tail")])?;
    queue.edit(pages, [Edit::remove(0..1)])?;
    assert!(pages.read_bytes < SIZE, "{} bytes were read", pages.read_bytes);
    assert_eq!((tree.len(), queue.len()), (102, 2));
    verify(pages, &[tree, queue]).map(drop)
}
