//! The text of `kvctl lock`.

use kvorum_client::LockHolder;

use crate::internal::wording::date;

/// Says who holds a lock, and since when.
pub fn held_by(holder: Option<&LockHolder>) -> String {
    match holder {
        Some(holder) => format!("held by {} since {}", holder.name, date(holder.since_ms)),
        None => "held by an unnamed client".to_owned(),
    }
}
