//! Numbered databases: the strong keyspaces `db0` to `db15`, and the keyspace of their scripts.

use kvorum_cluster::View;
use kvorum_redis::Notifications;

/// The number of databases.
pub const DATABASES: u8 = 16;

/// The keyspaces of the databases by number, followed by that of the scripts.
const KEYSPACES: [&str; DATABASES as usize + 1] = [
    "db0",
    "db1",
    "db2",
    "db3",
    "db4",
    "db5",
    "db6",
    "db7",
    "db8",
    "db9",
    "db10",
    "db11",
    "db12",
    "db13",
    "db14",
    "db15",
    "redis-scripts",
];

/// A numbered database, or the keyspace of the scripts as accessed by a client of that database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database {
    number: u8,
    is_scripts: bool,
}

impl Database {
    /// # Panics
    /// If `number` is not below [`DATABASES`].
    pub fn new(number: u8) -> Self {
        assert!(number < DATABASES, "only existing databases can be selected");
        Self { number, is_scripts: false }
    }

    pub fn all() -> impl Iterator<Item = Self> {
        (0..DATABASES).map(Self::new)
    }

    pub fn number(self) -> u8 {
        self.number
    }

    /// The keyspace of the scripts, which all databases share. Access to it is checked against the
    /// client's rights on this database.
    pub fn scripts(self) -> Self {
        Self { is_scripts: true, ..self }
    }

    /// The keyspace that holds the data.
    pub fn keyspace(self) -> &'static str {
        KEYSPACES[self.index()]
    }

    /// The keyspace on which the client needs rights: that of the numbered database, even for
    /// scripts.
    pub fn authority(self) -> &'static str {
        KEYSPACES[usize::from(self.number)]
    }

    pub fn is_scripts(self) -> bool {
        self.is_scripts
    }

    /// The number of the database, or [`DATABASES`] for the scripts.
    pub fn index(self) -> usize {
        usize::from(if self.is_scripts { DATABASES } else { self.number })
    }

    pub fn notifications(self, view: &View) -> Notifications {
        let keyspace = view.catalog.by_name(self.keyspace());
        let bits = match keyspace {
            Some(keyspace) => view.catalog.notifications(keyspace.id),
            None => view.catalog.default_notifications().get(self.keyspace()).copied().unwrap_or(0),
        };
        Notifications::from_bits(bits)
    }
}
