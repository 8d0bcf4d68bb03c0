//! The shapes of results about backups.

use crate::convert::millis;
use crate::{ImportedUsers, LastBackup};

shape!(LastBackup, |it| {
    id: it.id,
    started_ms: it.started_ms,
    ended_ms: it.ended_ms,
    age_ms: millis(it.age),
});

shape!(ImportedUsers, |it| {
    added: it.added,
    replaced: it.replaced,
    kept: it.kept,
    audited: it.audited,
    unconfirmed: it.unconfirmed,
    restores_anonymous: it.restores_anonymous,
    requires_tls: it.requires_tls,
    lacks_tls: it.lacks_tls,
});
