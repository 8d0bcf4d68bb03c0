//! Lays out one screen of `top`: a summary, then as much of each table as fits.

use kvorum_cli::internal::{Colour, Table};
use kvorum_client::{Health, Respondent, Stats, Traffic};

use super::{latency as latencies, tables};
use crate::Snapshot;
use crate::internal::figures::{ABSENT, byte_rate, cut, escaped, latency, rate};
use crate::internal::health;

/// The space to fill. `usize::MAX` means no limit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    pub(super) width: usize,
    pub(super) height: usize,
    pub(super) in_colour: bool,
}

/// The lines that a table needs besides its rows: a blank one, and its header.
const TABLE_OVERHEAD: usize = 2;
/// `kvctl bigkeys` has the others.
const BIG_KEYS: usize = 10;
/// The slowest pairs of keyspace and operation. `-o json` has the others.
const SLOWEST_REQUESTS: usize = 8;

/// Returns at most `window.height` lines, none wider than `window.width`.
pub(super) fn lines(snapshot: &Snapshot, notice: Option<&str>, window: Window) -> Vec<String> {
    let Snapshot { stats, hot_keys, big_keys, .. } = snapshot;
    let Window { width, height, in_colour } = window;
    let mut lines = summary(snapshot, notice, window);
    let keys = hot_keys.as_ref().map_or(&[][..], |hot| &hot.keys);
    // Without any traffic figures, the keyspaces' rates would be made-up zeros.
    let keyspaces = if stats.total.is_some() { &stats.keyspaces[..] } else { &[] };

    let mut free = height.saturating_sub(lines.len());
    let node_lines = (stats.members.len() + TABLE_OVERHEAD).min(free);
    free -= node_lines;
    let big = big_keys.as_ref().map_or(&[][..], |big| &big.keys);
    let big_count = big.len().min(BIG_KEYS).min((free / 3).saturating_sub(TABLE_OVERHEAD));
    let big_lines = if big_count == 0 { 0 } else { big_count + TABLE_OVERHEAD };
    free -= big_lines;
    // Latency gets up to half of the rest.
    let latency = snapshot.latency.as_ref();
    let requests = latency.map_or(&[][..], |latency| &latency.requests);
    let fitting = |count: usize, available: usize| match available.saturating_sub(TABLE_OVERHEAD) {
        rows if rows == 0 || count == 0 => 0,
        rows => rows.min(count) + TABLE_OVERHEAD,
    };
    let wait_count = latency.map_or(0, |latency| latency.members.len());
    let wait_lines = fitting(wait_count, free / 3);
    let request_lines = fitting(requests.len().min(SLOWEST_REQUESTS), free / 2 - wait_lines);
    free -= wait_lines + request_lines;
    // The other two share the rest, and each gets what the other does not need.
    let for_keys = (keys.len() + TABLE_OVERHEAD).min(free / 2);
    let keyspace_lines = (keyspaces.len() + TABLE_OVERHEAD).min(free - for_keys);

    let mut add = |available: usize, count: usize, table: &dyn Fn(usize) -> Table| {
        let section = section(available, count, table, in_colour);
        let used = section.len();
        lines.extend(section);
        used
    };
    add(node_lines, stats.members.len(), &|rows| tables::nodes(&stats.members, rows, width));
    free -= add(keyspace_lines, keyspaces.len(), &|rows| tables::keyspaces(keyspaces, rows, width));
    if let Some(latency) = latency {
        let count = request_lines.saturating_sub(TABLE_OVERHEAD);
        add(request_lines, count, &|rows| latencies::requests(requests, rows, width));
        add(wait_lines, wait_count, &|rows| latencies::waits(latency, rows, width));
    }
    add(big_lines, big_count, &|rows| tables::big_keys(big, rows, width));
    add(free, keys.len(), &|rows| tables::hot_keys(keys, rows, width));
    if keys.is_empty() && free >= 2 {
        let none = if hot_keys.is_some() { "no hot keys" } else { "hot keys are unavailable" };
        lines.extend([String::new(), none.to_owned()]);
    }
    lines.iter().take(height).map(|line| cut(line, width)).collect()
}

/// Renders a table of `count` rows in at most `available` lines, or nothing if no row fits.
fn section(
    available: usize,
    count: usize,
    table: &dyn Fn(usize) -> Table,
    in_colour: bool,
) -> Vec<String> {
    let space = available.saturating_sub(TABLE_OVERHEAD);
    let rows = if count <= space { count } else { space.saturating_sub(1) };
    if rows == 0 {
        return Vec::new();
    }
    let text = table(rows).render(in_colour);
    let mut lines: Vec<String> = [""].into_iter().chain(text.lines()).map(Into::into).collect();
    lines[1] = console::style(&lines[1]).bold().force_styling(in_colour).to_string();
    if rows < count {
        lines.push(format!("and {} more", count - rows));
    }
    lines
}

/// The lines above the tables, the most important first.
fn summary(snapshot: &Snapshot, notice: Option<&str>, window: Window) -> Vec<String> {
    let paint = |colour: Colour, text: &str| {
        let text = escaped(text);
        if window.in_colour { colour.paint(&text) } else { text }
    };
    let stats = &snapshot.stats;
    let mut lines: Vec<String> = notice.iter().map(|text| paint(Colour::Yellow, text)).collect();
    let (colour, verdict) = verdict(snapshot.health.as_ref(), (window.height / 8).max(1));
    lines.extend(verdict.iter().map(|line| paint(colour, line)));
    let warnings = snapshot.health.iter().flat_map(|health| &health.warnings);
    lines.extend(warnings.take(window.height / 12).map(|line| paint(Colour::Yellow, line)));
    lines.extend(gaps(stats).iter().map(|line| paint(Colour::Yellow, line)));
    lines.push(totals(stats.total.as_ref(), window.width));
    let slow = match &snapshot.latency {
        Some(latency) => latencies::verdict(latency, window.height / 6),
        None if window.height >= 12 => vec!["the causes of latency are unavailable".to_owned()],
        None => Vec::new(),
    };
    lines.extend(slow.iter().map(|line| paint(Colour::Yellow, line)));
    if window.height >= 12 {
        let seconds = stats.at_ms / 1000 % 86_400;
        let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        let node = escaped(&stats.answered_by);
        lines.push(format!("as seen by {node} at {hours:02}:{minutes:02}:{seconds:02} UTC"));
    }
    lines
}

/// The verdict of `kvctl health`, in at most `limit` lines.
fn verdict(health: Option<&Health>, limit: usize) -> (Colour, Vec<String>) {
    let Some(health) = health else {
        return (Colour::Yellow, vec!["health unknown: see kvctl health".to_owned()]);
    };
    if health.is_healthy() {
        let line = health::summary(health.nodes_up as usize, health.partitions, health.moves > 0);
        return (Colour::Green, vec![line.trim_end().to_owned()]);
    }
    let messages = health::messages(&health.problems);
    let label = match messages.len() {
        count if count > limit => format!("not healthy ({count} problems)"),
        _ => "not healthy".to_owned(),
    };
    let line = |(index, message): (usize, &String)| match index {
        0 => format!("{label}: {message}"),
        _ => format!("  {message}"),
    };
    (Colour::Red, messages.iter().take(limit).enumerate().map(line).collect())
}

/// Names the members that the figures leave out.
fn gaps(stats: &Stats) -> Option<String> {
    let members = stats.members.iter().map(|stats| &stats.member);
    let (older, silent): (Vec<&Respondent>, Vec<_>) =
        members.filter(|member| !member.has_answered()).partition(|it| it.is_older_version());
    let list = |label: &str, members: &[&Respondent]| {
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        if names.is_empty() { String::new() } else { format!("{label} {}; ", names.join(", ")) }
    };
    let names = list("no response from", &silent) + &list("older version on", &older);
    let all = stats.members.len();
    let covered = all - older.len() - silent.len();
    (covered < all).then(|| format!("{names}totals cover {covered} of {all} nodes"))
}

/// As many of the cluster's totals as fit.
fn totals(total: Option<&Traffic>, width: usize) -> String {
    let Some(total) = total else { return "no request rates yet".to_owned() };
    let (p99, p50) = total.latency.map(|it| (latency(it.p99), latency(it.p50))).unzip();
    let mut line = format!("{} reads/s", rate(total.reads));
    for item in [
        format!("{} writes/s", rate(total.writes)),
        format!("{} errors/s", rate(total.errors)),
        format!("p99 {}", p99.as_deref().unwrap_or(ABSENT)),
        format!("p50 {}", p50.as_deref().unwrap_or(ABSENT)),
        format!("in {}/s, out {}/s", byte_rate(total.bytes_in), byte_rate(total.bytes_out)),
    ] {
        if line.len() + 2 + item.len() > width {
            break;
        }
        line = format!("{line}, {item}");
    }
    line
}
