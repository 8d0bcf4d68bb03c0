//! The text of `kvctl status`.

pub mod events;
mod scale_down;
pub mod states;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cli::internal::{Align, Cell, Table, age, exact_size, size, state_colour, wrapped};
use kvorum_cli::one_line;
use kvorum_client::{
    CacheStats, Member, RedisIncompatibility, RedisStatus, Status, StatusReport, VerifyProgress,
};

use self::states::meaning;

/// Default terminal width.
pub const WIDTH: usize = 80;

/// The whole screen. `impact` says how many partitions have no quorum, and `caches` has the
/// keyspaces with a size limit. A `width` of `usize::MAX` shows all columns.
pub fn screen(
    report: &StatusReport,
    impact: Option<&str>,
    caches: BTreeMap<String, CacheStats>,
    width: usize,
    in_colour: bool,
) -> String {
    let impact = impact.map(|impact| wrapped(&one_line(impact), width));
    let mut text = impact.unwrap_or_default() + &text(&report.status, width, in_colour);
    for holdup in report.gc.iter().flat_map(|gc| &gc.held_back_by) {
        text += &wrapped(&format!("note: {}", one_line(&holdup.message)), width);
    }
    if let Some(line) = verification(&report.status.members, &report.verification) {
        text += &wrapped(&one_line(&line), width);
    }
    if let Some(backup) = &report.last_backup {
        let age_ms = u64::try_from(backup.age.as_millis()).unwrap_or(u64::MAX);
        let line = format!("last backup: {} ago ({})", age(age_ms), backup.id);
        text += &wrapped(&one_line(&line), width);
    }
    for (name, stats) in caches {
        text += &wrapped(&one_line(&cache_line(&name, stats)), width);
    }
    for line in report.redis.iter().flat_map(|it| redis(&report.status.answered_by, it)) {
        text += &wrapped(&one_line(&line), width);
    }
    text
}

/// Sums up background verification over the members that report it. Their reports lag behind a
/// rebalancing by some seconds, so the number of replicas comes from the layout.
fn verification(members: &[Member], reports: &[VerifyProgress]) -> Option<String> {
    let mut due = 0;
    let mut replicas = 0;
    let mut counted = Vec::new();
    for member in members.iter().filter(|member| member.partitions > 0) {
        if let Some(report) = reports.iter().find(|report| report.node == member.name) {
            due += u64::from(report.due.min(member.partitions));
            replicas += u64::from(member.partitions);
            counted.push(report);
        }
    }
    let oldest = counted.into_iter().max_by_key(|report| report.oldest_age)?;
    Some(format!(
        "verification: {due} of {replicas} replicas due; oldest: partition {} on {} ({})",
        oldest.oldest_partition?,
        oldest.node,
        age(u64::try_from(oldest.oldest_age?.as_millis()).unwrap_or(u64::MAX)),
    ))
}

fn cache_line(name: &str, stats: CacheStats) -> String {
    let CacheStats { max_bytes, used_bytes, hits, misses, evictions, .. } = stats;
    let percent = |part: u64, whole: u64| 100.0 * part as f64 / whole as f64;
    let fill = percent(used_bytes, max_bytes);
    let ratio = match hits.saturating_add(misses) {
        0 => "no lookups".to_owned(),
        lookups => format!("hit ratio {:.1}%", percent(hits, lookups)),
    };
    format!(
        "cache {name}: {} of {} ({fill:.0}%), {ratio}, {evictions} evictions",
        size(used_bytes),
        exact_size(max_bytes)
    )
}

/// Describes the Redis port of the responding node, and what applications have missed on it.
fn redis(node: &str, status: &RedisStatus) -> Vec<String> {
    const SHOWN: usize = 10;
    let RedisStatus { address, connections, unsupported_commands, .. } = status;
    let plural = if *connections == 1 { "" } else { "s" };
    let port = format!("redis: {node} listens on {address}, with {connections} connection{plural}");
    let mut lines = vec![port];
    for RedisIncompatibility { description, count, remedy, .. } in &status.incompatibilities {
        lines.push(format!("redis: {description} ({count}); {remedy}"));
    }
    let mut counts: Vec<_> = unsupported_commands.iter().collect();
    if counts.is_empty() {
        return lines;
    }
    counts.sort_by_key(|(_, count)| Reverse(**count));
    let entry = |(name, count): &(&String, &u64)| match name.as_str() {
        "unknown" => format!("unknown commands ({count})"),
        _ => format!("{} ({count})", name.to_uppercase().replace('|', " ")),
    };
    let mut entries: Vec<String> = counts.iter().take(SHOWN).map(entry).collect();
    if counts.len() > SHOWN {
        entries.push(format!("and {} more (see -o json)", counts.len() - SHOWN));
    }
    let list = entries.join(", ");
    lines.push(format!("note: {node} has refused unsupported Redis commands: {list}"));
    lines
}

type Column = (&'static str, Align, fn(&Member) -> Cell);

/// The columns of the member table.
const COLUMNS: [Column; 11] = [
    ("NAME", Align::Left, |member| Cell::from(&member.name)),
    ("STATE", Align::Left, |member| Cell::coloured(&member.state, state_colour(&member.state))),
    ("DC", Align::Left, |member| Cell::from(&member.dc)),
    ("RACK", Align::Left, |member| Cell::from(&member.rack)),
    ("WEIGHT", Align::Right, |member| Cell::from(member.weight)),
    ("PARTITIONS", Align::Right, |member| Cell::from(member.partitions)),
    ("DATA", Align::Right, |member| {
        // The size comes with heartbeats.
        let is_unknown = member.heartbeat_age_ms.is_none() && member.bytes == 0;
        Cell::from(if is_unknown { "-".to_owned() } else { size(member.bytes) })
    }),
    ("HEARTBEAT", Align::Right, |member| {
        Cell::from(member.heartbeat_age_ms.map_or_else(|| "never".to_owned(), age))
    }),
    ("CLIENT", Align::Left, |member| Cell::from(&member.client)),
    ("PEER", Align::Left, |member| Cell::from(&member.peer)),
    ("ID", Align::Left, |member| Cell::from(&member.id)),
];
/// Columns that only `--wide` shows, so that their presence does not depend on the length of names.
const WIDE_ONLY_COLUMNS: [&str; 3] = ["ID", "PEER", "WEIGHT"];
/// Columns to drop if the table is too wide, least useful first.
const OPTIONAL_COLUMNS: [&str; 4] = ["HEARTBEAT", "DC", "CLIENT", "RACK"];

/// Renders a cluster summary, the member table, and notes and warnings. The output fits in `width`
/// unless names are too long.
pub fn text(status: &Status, width: usize, in_colour: bool) -> String {
    let cluster = if status.cluster.is_empty() { "none yet" } else { &status.cluster };
    let layout = if status.epoch == 0 {
        "no layout yet".to_owned()
    } else {
        format!("epoch {} ({}), {} partitions", status.epoch, status.phase, status.partitions)
    };
    let is_wide = width == usize::MAX;
    let version = if is_wide { format!(", version {}", status.version) } else { String::new() };
    let head = format!("cluster {cluster}, {layout}, as seen by {}{version}", status.answered_by);
    let mut text = wrapped(&one_line(&head), width) + &members(status, width).render(in_colour);
    for member in status.members.iter().filter(|member| member.in_doubt && member.to_pull > 0) {
        let Member { name, pulled, to_pull, .. } = member;
        text += &wrapped(
            &format!("{} recovering, resynced {pulled} of {to_pull} partitions", one_line(name)),
            width,
        );
    }
    let states: BTreeSet<&str> =
        status.members.iter().map(|member| member.state.as_str()).collect();
    for (state, meaning) in states.iter().filter_map(|state| Some((state, meaning(state)?))) {
        let members = status.members.iter().filter(|member| member.state == *state);
        let names: Vec<String> = members.map(|member| one_line(&member.name)).collect();
        text += &wrapped(&format!("{state} ({}): {meaning}", names.join(", ")), width);
    }
    if let Some(note) = size_without_partitions(status) {
        text += &wrapped(&one_line(&note), width);
    }
    if let Some(note) = scale_down::note(&status.members) {
        text += &wrapped(&one_line(&note), width);
    }
    for warning in &status.warnings {
        text += &wrapped(&format!("warning: {}", one_line(warning)), width);
    }
    text
}

/// The table of `kvctl node list`, which has all columns.
pub fn node_table(status: &Status, in_colour: bool) -> String {
    members(status, usize::MAX).render(in_colour)
}

/// Explains the size of the running members that hold no partition.
fn size_without_partitions(status: &Status) -> Option<String> {
    let is_empty = |member: &&Member| {
        member.partitions == 0 && member.bytes > 0 && matches!(&*member.state, "up" | "left")
    };
    let names: Vec<&str> = status.members.iter().filter(is_empty).map(|it| &*it.name).collect();
    if names.is_empty() || status.epoch == 0 {
        return None;
    }
    Some(format!(
        "note: DATA is the size of a store's files; on {}, these hold only the log, hints and \
         garbage; see kvctl disk",
        names.join(", ")
    ))
}

fn members(status: &Status, width: usize) -> Table {
    let mut hidden = Vec::new();
    if width != usize::MAX {
        hidden.extend(WIDE_ONLY_COLUMNS);
        if status.members.windows(2).all(|pair| pair[0].rack == pair[1].rack) {
            hidden.push("RACK");
        }
    }
    let mut optional = OPTIONAL_COLUMNS.into_iter();
    loop {
        let columns = || COLUMNS.iter().filter(|(name, ..)| !hidden.contains(name));
        let mut table =
            Table::new(columns().map(|(name, align, _)| (*name, *align)).collect::<Vec<_>>());
        for member in &status.members {
            table.row(columns().map(|(.., cell)| cell(member)).collect::<Vec<_>>());
        }
        let fits = table.render(false).lines().all(|line| line.chars().count() <= width);
        match optional.next() {
            Some(column) if !fits => hidden.push(column),
            _ => return table,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> Status {
        let member = |name: &str, state: &str, heartbeat_age_ms| Member {
            name: name.into(),
            id: "9f".into(),
            client: "127.0.0.1:7400".into(),
            peer: "127.0.0.1:7401".into(),
            dc: "dc1".into(),
            rack: "rack1".into(),
            weight: 1,
            state: state.into(),
            partitions: 256,
            bytes: 13_585_385,
            heartbeat_age_ms,
            in_doubt: name == "n2",
            pulled: 0,
            to_pull: 0,
            disk_low: name == "n1",
            store_failed: false,
            clock_wrong: false,
            load: Default::default(),
        };
        Status {
            cluster: "c0ffee".into(),
            epoch: 1,
            phase: "stable".into(),
            partitions: 256,
            members: vec![member("n1", "up", Some(120)), member("n2", "down", None)],
            warnings: vec!["partition 3 has 1 replica of 2".into()],
            answered_by: "n1".into(),
            version: "0.1.0".into(),
            ready: true,
            in_step: Vec::new(),
        }
    }

    #[test]
    fn json_has_the_documented_fields() {
        let value = serde_json::to_value(status()).unwrap();
        for field in ["cluster", "epoch", "phase", "partitions", "members", "warnings"] {
            assert!(value.get(field).is_some(), "{field}");
        }
        let member = value["members"][1].as_object().unwrap();
        let fields = "name id client peer dc rack weight state partitions bytes heartbeat_age_ms \
                      in_doubt pulled to_pull disk_low store_failed clock_wrong load";
        for field in fields.split(' ') {
            assert!(member.contains_key(field), "{field}");
        }
        assert_eq!(value["members"][0]["heartbeat_age_ms"], 120);
        assert_eq!(value["members"][1]["in_doubt"], true);
        assert_eq!(value["members"][0]["disk_low"], true);
        assert_eq!(value["members"][1]["heartbeat_age_ms"], serde_json::Value::Null);
    }

    #[test]
    fn text_has_a_summary_a_member_table_and_notes() {
        let text = text(&status(), WIDTH, false);
        let expected = concat!(
            "cluster c0ffee, epoch 1 (stable), 256 partitions, as seen by n1\n",
            "NAME  STATE  DC   PARTITIONS     DATA  HEARTBEAT  CLIENT\n",
            "n1    up     dc1         256  13.6 MB     120 ms  127.0.0.1:7400\n",
            "n2    down   dc1         256  13.6 MB      never  127.0.0.1:7400\n",
            "down (n2): at least two nodes cannot reach it; restart it, and it will catch up\n",
            "warning: partition 3 has 1 replica of 2\n",
        );
        assert_eq!(text, expected);
    }

    #[test]
    fn text_fits_80_columns_unless_wide() {
        let mut status = status();
        status.warnings.push("long ".repeat(40));
        for (name, client) in
            [("n2", "10.20.30.140:17400"), ("cache-eu-west-1", "203.0.113.140:17400"), ("a", "?")]
        {
            status.members[1] =
                Member { name: name.into(), client: client.into(), ..status.members[1].clone() };
            for state in ["unreachable", "suspect"] {
                status.members[1].state = state.into();
                let text = text(&status, WIDTH, false);
                assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
                assert!(
                    text.contains(&format!("\n{state} ({name}): ")),
                    "the state is not explained: {text}"
                );
            }
        }
        let wide = text(&status, usize::MAX, false);
        for word in ["RACK", "WEIGHT", "HEARTBEAT", "PEER", "ID", ", version 0.1.0"] {
            assert!(wide.contains(word), "{word}: {wide}");
        }
    }

    #[test]
    fn the_size_of_a_member_without_partitions_is_explained() {
        let mut status = status();
        status.members[0].partitions = 0;
        assert!(text(&status, usize::MAX, false).contains("on n1, these hold only the log"));
    }

    #[test]
    fn racks_are_shown_if_there_are_several() {
        let mut status = status();
        status.members[1].rack = "rack2".into();
        let text = text(&status, WIDTH, false);
        assert!(text.contains("  RACK  ") && text.contains("  rack2  "), "{text}");
    }

    #[test]
    fn only_the_last_pods_of_a_stateful_set_suggest_a_scale_down() {
        let to_decommission = |domain: &str, pods: &[(&str, u32)]| {
            let pod = |(ordinal, &(state, partitions)): (usize, &(&str, u32))| Member {
                name: format!("db-{ordinal}"),
                peer: format!("db-{ordinal}.{domain}:7401"),
                state: state.into(),
                partitions,
                ..status().members.remove(0)
            };
            let members = pods.iter().enumerate().map(pod).collect();
            let text = text(&Status { members, ..status() }, usize::MAX, false);
            Some(text.split_once("`kvctl node leave ")?.1.split_once(" --wait`")?.0.to_owned())
        };
        let (up, down, domain) = (("up", 8), ("down", 8), "db-peers.shop.svc.cluster.local");
        assert_eq!(to_decommission(domain, &[up, down, up, down, down]).unwrap(), "db-3 db-4");
        assert_eq!(to_decommission(domain, &[up, ("unreachable", 8)]).unwrap(), "db-1");
        assert_eq!(to_decommission(domain, &[up, down, up]), None);
        assert_eq!(to_decommission(domain, &[up, up, ("down", 0)]), None);
        assert_eq!(to_decommission("a.example.com", &[up, up, down]), None);
    }

    #[test]
    fn resync_progress_is_shown_only_for_recovering_members() {
        let mut status = status();
        for member in &mut status.members {
            (member.pulled, member.to_pull) = (37, 256);
        }
        let text = text(&status, WIDTH, false);
        let progress: Vec<&str> = text.lines().filter(|line| line.contains("resynced")).collect();
        assert_eq!(progress, ["n2 recovering, resynced 37 of 256 partitions"]);
        let value = serde_json::to_value(status).unwrap();
        assert_eq!(
            (&value["members"][1]["pulled"], &value["members"][1]["to_pull"]),
            (&37.into(), &256.into())
        );
    }
}
