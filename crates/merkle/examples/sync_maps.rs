//! Synchronises two last-write-wins maps in both directions. Every message of the comparison is
//! encoded and decoded, as it would be for a network.
//!
//! Run it with `cargo run --example sync_maps`.

use std::collections::BTreeMap;
use std::error::Error;

use kvorum_merkle::{
    Comparison, Direction, Held, Item, KeyHash, Listing, Message, Part, Secret, Step, Tree, answer,
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The number of the only tree.
const TREE: u64 = 0;
const MAX_QUESTIONS: usize = 64;

/// A version and a value. The greater entry wins, and `None` is a tombstone.
type Entry = (u64, Option<String>);

struct Replica {
    secret: Secret,
    /// Each entry with its key's hash. A large store would index the keys by bucket.
    map: BTreeMap<String, (KeyHash, Entry)>,
    tree: Tree,
}

/// Stands in for the network, and counts the traffic.
#[derive(Default)]
struct Link {
    salt: u64,
    message_bytes: usize,
    entries: usize,
}

fn main() -> Result<()> {
    // A real secret is random, and known only to the replicas.
    let secret = Secret::siphash24(b"sixteen random b");
    let (mut here, mut there) = (Replica::new(&secret, 5), Replica::new(&secret, 5));
    for number in 0..10_000 {
        here.merge(format!("cart:{number}"), (1, Some("empty".into())));
        there.merge(format!("cart:{number}"), (1, Some("empty".into())));
    }
    here.merge("cart:7".into(), (2, Some("milk".into())));
    there.merge("cart:8".into(), (2, None));
    there.merge("cart:new".into(), (1, Some("tea".into())));

    // A restart loads the tree instead of hashing every entry again.
    let saved = here.tree.to_bytes(&secret);
    here.tree = Tree::from_bytes(&saved, &secret)?;

    let Link { message_bytes, entries, .. } = synchronise(&mut here, &mut there)?;
    assert_eq!(here.map, there.map);
    println!("{} keys in sync after {message_bytes} bytes and {entries} entries", here.map.len());
    Ok(())
}

/// Compares and repairs until the root hashes are equal, because one pass can miss a difference.
fn synchronise(here: &mut Replica, there: &mut Replica) -> Result<Link> {
    let mut link = Link::default();
    for _ in 0..10 {
        let mut comparison = Comparison::new(Direction::PushPull, [(TREE, Part::WHOLE)]);
        loop {
            link.salt += 1;
            let salt = link.salt;
            match comparison.next(|_| Some(&here.tree), MAX_QUESTIONS, salt) {
                Some(Step::Ask(questions)) => {
                    let reply = link.send(&Message::Questions { salt, questions }, here, there)?;
                    if let Some(Message::Answers { salt: echoed, answers }) = reply
                        && echoed == salt
                    {
                        comparison.answered(&answers, |_| Some(&here.tree));
                    }
                }
                Some(Step::Pull(_, part)) => {
                    link.send(&here.pull(part, salt), here, there)?;
                }
                Some(Step::Push(tree, part)) => {
                    if let Some(pull) = link.send(&Message::Push { tree, part }, here, there)? {
                        link.send(&pull, there, here)?;
                    }
                }
                Some(Step::Unknown(tree)) => return Err(format!("no tree {tree}").into()),
                None => break,
            }
        }
        if comparison.is_same() {
            return Ok(link);
        }
    }
    Err("the replicas still differ; check that they share the secret".into())
}

impl Link {
    /// Delivers a message, and returns the response. The response to a `Pull` is entries, in a
    /// format of the application's choice; here they are merged directly.
    fn send(
        &mut self,
        message: &Message,
        from: &mut Replica,
        to: &Replica,
    ) -> Result<Option<Message>> {
        match self.transmit(message)? {
            Message::Questions { salt, questions } => {
                let answers = answer(&questions, salt, |tree| (*tree == TREE).then_some(&to.tree));
                self.transmit(&Message::Answers { salt, answers }).map(Some)
            }
            Message::Push { part, .. } => Ok(Some(to.pull(part, self.salt))),
            Message::Pull { part, listing, .. } => {
                for (key, item, entry) in to.entries(part) {
                    if matches!(
                        listing.look(item, entry.0),
                        Held::Nothing | Held::Older | Held::Other
                    ) {
                        self.entries += 1;
                        from.merge(key.clone(), entry.clone());
                    }
                }
                Ok(None)
            }
            other => Err(format!("unexpected message {other:?}").into()),
        }
    }

    fn transmit(&mut self, message: &Message) -> Result<Message> {
        let bytes = message.to_bytes();
        self.message_bytes += bytes.len();
        Ok(Message::from_bytes(&bytes, MAX_QUESTIONS)?)
    }
}

impl Replica {
    fn new(secret: &Secret, level: u8) -> Self {
        Self { secret: secret.clone(), map: BTreeMap::new(), tree: Tree::new(level) }
    }

    /// Stores `entry` if it wins, and keeps the tree up to date.
    fn merge(&mut self, key: String, entry: Entry) {
        let hash = self.secret.key(key.as_bytes());
        if let Some((_, old)) = self.map.get(&key) {
            if *old >= entry {
                return;
            }
            self.tree.remove(self.item(hash, old));
        }
        self.tree.insert(self.item(hash, &entry));
        self.map.insert(key, (hash, entry));
    }

    /// Hashes the value too, so that concurrent writes with the same version differ.
    fn item(&self, key: KeyHash, (version, value): &Entry) -> Item {
        let is_live = [u8::from(value.is_some())];
        let value = value.as_deref().unwrap_or_default().as_bytes();
        self.secret.item(key, &[&version.to_be_bytes()[..], &is_live, value].concat())
    }

    fn entries(&self, part: Part) -> impl Iterator<Item = (&String, Item, &Entry)> {
        let inside = self.map.iter().filter(move |(_, (hash, _))| part.contains(*hash));
        inside.map(|(key, (hash, entry))| (key, self.item(*hash, entry), entry))
    }

    fn pull(&self, part: Part, salt: u64) -> Message {
        let mut listing = Listing::new(salt);
        for (_, item, (version, _)) in self.entries(part) {
            listing.add(item, *version);
        }
        Message::Pull { tree: TREE, part, listing }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_example_runs() {
        main().unwrap();
    }

    proptest! {
        #[test]
        fn both_maps_end_with_the_greatest_entry_of_each_key(
            levels in (0..5_u8, 0..5_u8),
            writes in vec((0..2_usize, 0..40_u8, 0..3_u64, any::<Option<bool>>()), 0..80),
        ) {
            let secret = Secret::siphash24(&[7; 16]);
            let mut replicas = [Replica::new(&secret, levels.0), Replica::new(&secret, levels.1)];
            let mut model = BTreeMap::<String, Entry>::new();
            for (side, key, version, value) in writes {
                let entry = (version, value.map(|value| value.to_string()));
                replicas[side].merge(key.to_string(), entry.clone());
                let best = model.entry(key.to_string()).or_default();
                *best = entry.max(best.clone());
            }
            let [here, there] = &mut replicas;
            synchronise(here, there).unwrap();
            for replica in replicas {
                let map = replica.map.into_iter().map(|(key, (_, entry))| (key, entry));
                prop_assert_eq!(&map.collect::<BTreeMap<_, _>>(), &model);
            }
        }
    }
}
