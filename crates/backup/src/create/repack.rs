//! Moves the remaining blocks out of packs that are mostly unused, so that a prune can remove them.
//! Otherwise a small keyspace that rarely changes would keep the packs of a large, busy one.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::manifest::{Manifest, Partition};
use crate::id::PackId;
use crate::run::packs::{Content, PackWriter};
use crate::{Error, Repository};

/// A pack is sparse if it is more than this many times as large as its blocks in use. So a move
/// writes at most a third of the space that it frees.
const SPARSE: u64 = 4;

/// The sparse packs that a manifest needs from earlier backups, given the sizes of all packs.
pub(super) fn sparse_packs(manifest: &Manifest, sizes: &BTreeMap<PackId, u64>) -> BTreeSet<PackId> {
    let mut used: BTreeMap<PackId, u64> = BTreeMap::new();
    let partitions = manifest.keyspaces.iter().flat_map(|keyspace| keyspace.partitions.values());
    for block in partitions.flat_map(Partition::blocks).filter(|it| it.pack.backup != manifest.id) {
        *used.entry(block.pack).or_default() += block.range().end - block.range().start;
    }
    used.retain(|pack, used| sizes.get(pack).is_some_and(|size| *used * SPARSE < *size));
    used.into_keys().collect()
}

/// Returns the partition with new copies of its blocks in `sparse` packs.
pub(super) async fn moved(
    repository: &Repository,
    packs: &PackWriter,
    mut partition: Partition,
    sparse: &BTreeSet<PackId>,
) -> Result<Partition, Error> {
    let of_pages = partition.pages.as_mut().map_or_default(|pages| &mut pages.runs[..]);
    for run in partition.runs.iter_mut().chain(of_pages) {
        for (content, blocks) in
            [(Content::Index, &mut run.index), (Content::Values, &mut run.values)]
        {
            for block in blocks.iter_mut().filter(|block| sparse.contains(&block.pack)) {
                *block = packs.append(content, &repository.read_block(*block).await?).await?;
            }
        }
    }
    Ok(partition)
}
