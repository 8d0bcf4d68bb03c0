//! The text of `kvctl cluster upgrade`.

use kvorum_cli::one_line;

/// The state of an upgrade. `old` names the members that are not upgraded yet.
pub fn text(is_held: bool, protocol: u32, old: &[&str]) -> String {
    if is_held {
        format!(
            "held at peer protocol {protocol}: versions that support it can rejoin\n\
             to commit to the upgrade, run: kvctl cluster upgrade finish\n"
        )
    } else if old.is_empty() {
        format!("finished: the cluster uses peer protocol {protocol}\n")
    } else {
        let old = one_line(&old.join(", "));
        format!("the hold has ended; the cluster switches once you have upgraded {old}\n")
    }
}
