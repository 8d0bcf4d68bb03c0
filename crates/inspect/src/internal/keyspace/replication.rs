//! The text of `kvctl keyspace create` and `alter` about a keyspace's own replication. Each `name`
//! is the keyspace's name, already quoted.

use kvorum_cli::internal::{age, size};
use kvorum_cli::one_line;
use kvorum_client::{Keyspace, Placement, ReplicationChange, ReplicationProgress};

use super::convert;

/// The note for a new keyspace whose `--replication` equals the cluster's.
pub fn shared_note(name: &str, keyspace: &Keyspace) -> String {
    one_line(&format!(
        "note: {name} has the cluster's replication, so it follows `kvctl layout replicate`; to \
         keep its replicas, run `kvctl keyspace alter {} --replication {}`",
        keyspace.name, keyspace.replication
    ))
}

/// What a planned change will interrupt, and how to avoid that.
pub fn forecast(name: &str, plan: &ReplicationChange) -> Vec<String> {
    if !plan.rejects_writes {
        return vec![format!("{name} goes on serving all requests while its replicas move")];
    }
    let mut lines = vec![format!(
        "writes to {name} will be rejected for about {}, while {} are copied; reads go on",
        age(plan.duration.as_millis() as u64),
        size(plan.bytes)
    )];
    let keyspace = &plan.keyspace;
    if !keyspace.is_strong() {
        return lines;
    }
    lines.push("note: locks cannot be renewed meanwhile".to_owned());
    if keyspace.placement != Placement::Key {
        lines.push("note: running watches and their cursors will expire".to_owned());
    }
    if let Placement::Single(_) = keyspace.placement {
        lines.push(one_line(&format!(
            "note: writes go on if you first run `kvctl keyspace convert {} --placement range`",
            keyspace.name
        )));
    }
    lines
}

/// The phase of a change, what is left of it, and what it waits for.
pub fn progress(progress: &ReplicationProgress) -> String {
    if let Some(conversion) = &progress.conversion {
        return convert::progress(conversion);
    }
    let mut text = match progress.moves_left {
        0 if progress.phase == "deleting" => "deleting the old copies".to_owned(),
        0 => progress.phase.clone(),
        1 => "moving: 1 move is left".to_owned(),
        count => format!("moving: {count} moves are left"),
    };
    if let Some(obstacle) = &progress.obstacle {
        text += &format!(", but {obstacle}");
    } else if !progress.waiting_for.is_empty() {
        text += &format!("; waiting for {}", progress.waiting_for.join(", "));
    }
    one_line(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_names_the_obstacle_or_else_the_awaited_nodes() {
        let mut state = ReplicationProgress::default();
        state.phase = "moving".into();
        state.moves_left = 12;
        assert_eq!(progress(&state), "moving: 12 moves are left");
        state.phase = "deleting".into();
        state.moves_left = 0;
        state.waiting_for = vec!["n1".into(), "n4".into()];
        assert_eq!(progress(&state), "deleting the old copies; waiting for n1, n4");
        state.obstacle = Some("n4 is down".into());
        assert_eq!(progress(&state), "deleting the old copies, but n4 is down");
    }
}
