//! Strong keyspaces in the catalog. [`Mode`] is closed, so they are `lww` keyspaces with a flag,
//! and [`KeyspaceMode`] is the full answer.

use core::fmt;
use std::sync::Arc;

use kvorum_quorum::Level;

use super::{Catalog, CatalogChange, CatalogError, Keyspace, Mode, Settings};
use crate::{Consistency, KeyspaceId};

/// How a keyspace orders writes. Succeeds [`Mode`], which reports a strong keyspace as `lww`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeyspaceMode {
    /// See [`Mode::Lww`].
    Lww,
    /// See [`Mode::Causal`].
    Causal,
    /// Every key is a linearizable register.
    Strong,
}

impl From<Mode> for KeyspaceMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Lww => Self::Lww,
            Mode::Causal => Self::Causal,
        }
    }
}

impl fmt::Display for KeyspaceMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lww => Mode::Lww.fmt(f),
            Self::Causal => Mode::Causal.fmt(f),
            Self::Strong => f.write_str("strong"),
        }
    }
}

impl Settings {
    /// The only consistency settings of a strong keyspace, with this TTL.
    fn strong(ttl_ms: Option<u64>) -> Self {
        let quorum = Some(Level::Quorum);
        let consistency = Some(Consistency::Strict);
        Self { read: quorum, write: quorum, ttl_ms, consistency, ..Self::default() }
    }
}

impl Catalog {
    /// The mode of the keyspace `id`, if that exists.
    #[must_use]
    pub fn mode(&self, id: KeyspaceId) -> Option<KeyspaceMode> {
        let mode = self.by_id(id)?.mode.into();
        Some(if self.is_strong(id) { KeyspaceMode::Strong } else { mode })
    }

    /// Whether `id` is the id or the current storage id of a strong keyspace.
    #[must_use]
    pub fn is_strong(&self, id: KeyspaceId) -> bool {
        self.has_strong && self.entry(id).is_some_and(|entry| entry.is_strong)
    }

    /// Marks received or stored keyspaces as strong, in a catalog from [`Self::from_parts`].
    ///
    /// # Errors
    /// Fails if an id belongs to no `lww` keyspace.
    pub fn with_strong(
        mut self,
        ids: impl IntoIterator<Item = KeyspaceId>,
    ) -> Result<Self, CatalogError> {
        self.entries.iter_mut().for_each(|entry| entry.is_strong = false);
        self.has_strong = false;
        for id in ids {
            let lww = self.index_of_id(id).filter(|index| self.keyspaces[*index].mode == Mode::Lww);
            let what = "a strong keyspace has another mode";
            self.entries[lww.ok_or(CatalogError::Unfit { what })?].is_strong = true;
            self.has_strong = true;
        }
        Ok(self)
    }

    /// Whether any keyspace is strong.
    pub(crate) fn has_strong(&self) -> bool {
        self.has_strong
    }

    pub(super) fn create_strong(
        &self,
        name: &Arc<str>,
        ttl_ms: Option<u64>,
        pair_bytes: Option<u32>,
    ) -> Result<(Self, Keyspace), CatalogError> {
        if self.by_name(name).is_some_and(|existing| !self.is_strong(existing.id)) {
            return Err(CatalogError::Exists { name: name.to_string() });
        }
        let (name, settings) = (Arc::clone(name), Settings::strong(ttl_ms));
        let create = CatalogChange::Create { name, mode: Mode::Lww, settings };
        // Without the flags, `define` compares an existing keyspace like any other.
        let (next, keyspace) = self.clone().with_strong([])?.define(&create, Some(pair_bytes))?;
        let strong = self.keyspaces.iter().map(|other| other.id).filter(|id| self.is_strong(*id));
        Ok((next.with_strong(strong.chain([keyspace.id]))?, keyspace))
    }

    /// Checks the altered settings of a keyspace, if it is strong.
    pub(super) fn check_strong(&self, keyspace: &Keyspace) -> Result<(), CatalogError> {
        let settings = keyspace.settings;
        match self.is_strong(keyspace.id) && settings != Settings::strong(settings.ttl_ms) {
            true => Err(CatalogError::StrongSettings { name: keyspace.name.to_string() }),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DEFAULT_KEYSPACE, KeyspaceChange, Secret};

    fn create(name: &str, ttl_ms: Option<u64>) -> KeyspaceChange {
        KeyspaceChange::CreateStrong { name: name.into(), ttl_ms, pair_bytes: None }
    }

    fn with_locks() -> (Catalog, Keyspace) {
        Catalog::found(Secret([7; 32])).apply(&create("locks", None)).unwrap()
    }

    #[test]
    fn only_the_same_definition_can_be_created_again() {
        let (catalog, locks) = with_locks();
        assert_eq!(catalog.mode(locks.id), Some(KeyspaceMode::Strong));
        assert_eq!(catalog.mode(DEFAULT_KEYSPACE), Some(KeyspaceMode::Lww));
        assert_eq!(
            catalog.apply(&create("locks", None)).unwrap(),
            (catalog.clone(), locks.clone())
        );

        let (mode, settings) = (Mode::Lww, locks.settings);
        let lww = |name: &str| CatalogChange::Create { name: name.into(), mode, settings }.into();
        let catalog = catalog.apply(&lww("plain")).unwrap().0;
        for change in [create("locks", Some(5)), lww("locks"), create("plain", None)] {
            let result = catalog.apply(&change);
            assert!(matches!(result, Err(CatalogError::Exists { .. })), "{change:?}");
        }
    }

    #[test]
    fn a_keyspace_is_strong_until_it_is_dropped() {
        let (catalog, locks) = with_locks();
        let truncate = KeyspaceChange::Truncate { names: vec!["locks".into()] };
        let catalog = catalog.apply(&truncate).unwrap().0;
        let storage_id = catalog.storage_id(locks.id).unwrap();
        assert!(storage_id != locks.id && catalog.is_strong(storage_id));
        assert!(catalog.is_strong(locks.id));
        let catalog = catalog.changed(&CatalogChange::Drop { name: "locks".into() }).unwrap().0;
        assert_eq!((catalog.mode(locks.id), catalog.has_strong()), (None, false));
    }

    #[test]
    fn only_the_ttl_of_a_strong_keyspace_may_change() {
        let (catalog, locks) = with_locks();
        let check = |settings| catalog.check_strong(&Keyspace { settings, ..locks.clone() });
        assert_eq!(check(Settings { ttl_ms: Some(5), ..locks.settings }), Ok(()));
        for settings in [
            Settings { read: Some(Level::One), ..locks.settings },
            Settings { write: Some(Level::All), ..locks.settings },
            Settings { consistency: Some(Consistency::Sloppy), ..locks.settings },
        ] {
            assert_eq!(check(settings), Err(CatalogError::StrongSettings { name: "locks".into() }));
        }
    }

    #[test]
    fn only_existing_lww_keyspaces_are_marked_as_strong() {
        let (name, settings) = ("carts".into(), Settings::default());
        let causal = CatalogChange::Create { name, mode: Mode::Causal, settings };
        let (catalog, locks) = with_locks();
        let (catalog, carts) = catalog.changed(&causal).unwrap();
        assert_eq!(catalog.clone().with_strong([locks.id]).as_ref(), Ok(&catalog));
        for id in [carts.id, KeyspaceId(99)] {
            assert!(catalog.clone().with_strong([id]).is_err());
        }
    }
}
