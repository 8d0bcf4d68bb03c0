//! Uses a tree whose pages are corrupt. The fuzz target shares this file.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kvorum_btree::{Edit, Error, Memory, Tree, verify};

/// Three levels, and some free pages.
static INTACT: LazyLock<(Tree, Memory)> = LazyLock::new(|| {
    let mut pages = Memory::default();
    let mut tree = Tree::default();
    tree.update(&mut pages, &records(0..60)).expect("the tree is intact");
    tree.edit(&mut pages, [Edit::remove(20..30)]).expect("the tree is intact");
    (tree, pages)
});

fn records(numbers: impl Iterator<Item = u8>) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
    numbers.map(|number| (format!("{number:050}").into(), Some(vec![0; 600]))).collect()
}

/// Each three bytes of the input are a page, an offset, and the byte to put there.
pub(crate) fn exercise(input: &[u8]) -> Result<(), Error> {
    let mut pages = INTACT.1.clone();
    let mut root = INTACT.0.to_bytes();
    for &[page, offset, byte] in input.as_chunks().0 {
        let image = pages.images.get_mut(usize::from(page % 26)).unwrap_or(&mut root);
        let mut bytes = image.to_vec();
        bytes[usize::from(offset) % image.len()] = byte;
        *image = bytes.into();
    }
    let tree = Tree::from_bytes(&root)?;
    let results = [
        tree.scan_back(&mut pages, 0..u64::MAX, |_, _| true),
        tree.bytes_in(&mut pages, 4..44).map(drop),
        tree.clone().edit(&mut pages.clone(), [Edit::remove(40..41)]),
        tree.clone().update(&mut pages.clone(), &records([4, 25, 70].into_iter())),
        tree.clone().edit(&mut pages.clone(), [Edit::remove(1..tree.len())]),
        tree.clone().update(&mut pages.clone(), &records((0..90).step_by(4))),
    ];
    verify(&mut pages, &[tree])?;
    assert!(!results.contains(&Err(Error::Corrupt)), "a verified tree can be used");
    Ok(())
}
