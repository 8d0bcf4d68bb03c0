//! The file with the clock high-water marks of the other members. After its checksum, it has four
//! big-endian words for each node: its id, its last process, that process's mark, and the highest
//! mark of the earlier ones, or 0.

use std::io;

use kvorum_control::{PeerCeiling, PeerCeilings};
use kvorum_record::{ActorId, NodeId};
use kvorum_vclock::Timestamp;

use super::{DataDir, DataDirError, with_checksum};

const NAME: &str = "peers.ceiling";

impl DataDir {
    /// # Errors
    /// The file is unreadable or corrupt.
    pub(crate) fn peer_ceilings(&self) -> Result<PeerCeilings, DataDirError> {
        let content = self.checked(NAME)?.unwrap_or_default();
        let (words, odd_bytes) = content.as_chunks::<8>();
        let (entries, odd_words) = words.as_chunks::<4>();
        if !odd_bytes.is_empty() || !odd_words.is_empty() {
            return Err(self.corrupt_file(NAME, "it ends inside an entry"));
        }
        let mut peers = PeerCeilings::new();
        for entry in entries {
            let [node, actor, latest, earlier] = entry.map(u64::from_be_bytes);
            let marks = PeerCeiling {
                actor: ActorId(actor),
                latest: Timestamp::from_bits(latest),
                earlier: (earlier > 0).then(|| Timestamp::from_bits(earlier)),
            };
            peers.insert(NodeId(node), marks);
        }
        Ok(peers)
    }

    pub(super) fn save_peer_ceilings(&self, peers: &PeerCeilings) -> io::Result<()> {
        let mut content = Vec::new();
        for (node, PeerCeiling { actor, latest, earlier }) in peers {
            let words = [node.0, actor.0, latest.to_bits(), earlier.map_or(0, Timestamp::to_bits)];
            content.extend(words.map(u64::to_be_bytes).as_flattened());
        }
        self.replace(NAME, &with_checksum(&content))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marks_of_peers_are_read_as_they_were_saved() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        assert_eq!(dir.peer_ceilings().unwrap(), PeerCeilings::new());
        let first =
            PeerCeiling { actor: ActorId(3), latest: Timestamp::from_bits(4), earlier: None };
        let second = PeerCeiling { earlier: Some(Timestamp::from_bits(5)), ..first };
        let peers = PeerCeilings::from([(NodeId(1), first), (NodeId(2), second)]);
        dir.save_peer_ceilings(&peers).unwrap();
        assert_eq!(dir.peer_ceilings().unwrap(), peers);

        dir.replace(NAME, &with_checksum(&[0; 40])).unwrap();
        assert!(matches!(dir.peer_ceilings(), Err(DataDirError::Damaged { .. })));
    }
}
