//! The text of `kvctl ring`.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_cli::one_line;
use kvorum_client::{Place, Ring, Share};

/// A key's token, partition, replicas and fallback nodes.
pub fn place_text(place: &Place) -> String {
    let names = |names: &[String]| {
        if names.is_empty() { "none".to_owned() } else { one_line(&names.join(" ")) }
    };
    format!(
        "token      {}\npartition  {}\nreplicas   {}\nfallbacks  {}\n",
        place.token,
        place.partition,
        names(&place.replicas),
        names(&place.fallbacks)
    )
}

/// Each node's share of the partitions, beside the share that its weight asks for.
pub fn balance_text(ring: &Ring) -> String {
    if ring.epoch == 0 {
        return "no layout yet\n".into();
    }
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("DC", Align::Left),
        ("RACK", Align::Left),
        ("WEIGHT", Align::Right),
        ("PARTITIONS", Align::Right),
        ("SHARE", Align::Right),
        ("FAIR", Align::Right),
        ("LEADS", Align::Right),
    ]);
    for share in &ring.shares {
        // Replicas are placed per data centre, so shares are relative to the node's own.
        let total = |of: fn(&Share) -> u32| -> u64 {
            let there = ring.shares.iter().filter(|other| other.dc == share.dc);
            there.map(|other| u64::from(of(other))).sum()
        };
        table.row([
            Cell::from(&share.name),
            Cell::from(&share.dc),
            Cell::from(&share.rack),
            Cell::from(share.weight),
            Cell::from(share.partitions),
            Cell::from(percent(share.partitions, total(|share| share.partitions))),
            Cell::from(percent(share.weight, total(|share| share.weight))),
            Cell::from(share.first),
        ]);
    }
    let head = format!(
        "epoch {}, {} partitions, replication {}",
        ring.epoch, ring.partitions, ring.replication
    );
    format!("{}\n{}", one_line(&head), table.render(false))
}

fn percent(part: u32, whole: u64) -> String {
    if whole == 0 { "-".into() } else { format!("{:.1}%", f64::from(part) * 100.0 / whole as f64) }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Token;

    use super::*;

    fn ring() -> Ring {
        let share = |name: &str, dc: &str, weight, partitions| Share {
            name: name.into(),
            dc: dc.into(),
            rack: "rack1".into(),
            weight,
            partitions,
            first: 1,
        };
        Ring {
            place: None,
            shares: vec![
                share("n1", "dc1", 1, 64),
                share("n2", "dc1", 3, 192),
                share("n3", "dc2", 1, 256),
            ],
            partitions: 256,
            epoch: 4,
            replication: "1".into(),
        }
    }

    fn place() -> Place {
        let replicas = vec!["n1".into(), "n2".into()];
        Place { token: Token(0xab), partition: 7, replicas, fallbacks: Vec::new() }
    }

    #[test]
    fn shares_are_relative_to_the_data_centre() {
        let text = balance_text(&ring());
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "epoch 4, 256 partitions, replication 1");
        assert!(lines[2].contains("64   25.0%   25.0%"), "{text}");
        assert!(lines[4].contains("256  100.0%  100.0%"), "{text}");
    }

    #[test]
    fn placement_json_shape_is_stable() {
        let text = serde_json::to_string(&place()).unwrap();
        assert_eq!(
            text,
            r#"{"token":"00000000000000ab","partition":7,"replicas":["n1","n2"],"fallbacks":[]}"#
        );
    }

    #[test]
    fn placement_text_lists_replicas_on_one_line() {
        let text = place_text(&place());
        assert!(text.ends_with("partition  7\nreplicas   n1 n2\nfallbacks  none\n"), "{text}");
    }
}
