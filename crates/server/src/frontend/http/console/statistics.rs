//! The members' statistics and hot keys, reduced to what the pages show. A figure that no member
//! reported is `null`.

use serde_json::{Value, json};

use super::encode;
use super::error::ApiError;
use crate::api::admin::Viewer;
use crate::report::{Answer, MemberStats, RequestTraffic, Respondent, Stats};

/// `api/hotkeys`.
pub(super) async fn hot_keys(viewer: &Viewer) -> Result<Value, ApiError> {
    let hot = viewer.admin().hot_keys().await?;
    let keys = hot.keys.iter().map(|it| {
        let key = it.key.as_deref().filter(|_| viewer.may_read(&it.keyspace));
        json!({
            "keyspace": it.keyspace,
            "key": key.map(encode::key),
            "truncated": key.is_some() && it.truncated,
            "operation": it.access,
            "rate": it.per_second,
            "error": it.error_per_second,
            "share": it.share,
            "bytes": it.bytes_per_second,
            "partition": it.partition,
            "holders": it.replicas,
        })
    });
    Ok(json!({
        "now_ms": viewer.admin().unix_ms(),
        "window_ms": u64::from(hot.window_seconds) * 1000,
        "missing": missing(hot.members.iter()),
        "keys": keys.collect::<Value>(),
    }))
}

/// The names of the members that totals do not cover.
pub(super) fn missing<'a>(members: impl Iterator<Item = &'a Respondent>) -> Value {
    members.filter(|it| it.answer != Answer::Answered).map(|it| &*it.name).collect()
}

pub(super) fn answer(member: Option<&MemberStats>) -> &'static str {
    match member.map(|it| it.member.answer) {
        Some(Answer::Answered) => "ok",
        Some(Answer::OlderVersion) => "older",
        Some(Answer::Missing | Answer::Omitted) | None => "silent",
    }
}

pub(super) fn of_member(member: &MemberStats) -> Option<Value> {
    let uptime_ms = member.gauges.as_ref()?.uptime_seconds.saturating_mul(1000);
    let mut figures = figures(member.traffic.as_ref(), std::slice::from_ref(member));
    figures["uptime_ms"] = uptime_ms.into();
    Some(figures)
}

pub(super) fn total(stats: &Stats) -> Option<Value> {
    let has_answers = stats.members.iter().any(|member| member.gauges.is_some());
    has_answers.then(|| figures(stats.total.as_ref(), &stats.members))
}

/// The oldest point first.
pub(super) fn history(stats: &Stats) -> Value {
    let points = stats.history.iter().map(|point| {
        let mut figures = rates(Some(&point.traffic));
        figures["at_ms"] = stats.at_ms.saturating_sub(u64::from(point.age_seconds) * 1000).into();
        figures["nodes"] = point.members.into();
        figures["hints"] = point.hints.into();
        figures["streaming"] = point.streaming.into();
        figures["out_of_sync"] = point.out_of_sync.into();
        figures["repair_keys"] = point.activity.repair_keys.into();
        figures
    });
    let step_ms = u64::from(stats.step_seconds.max(1)) * 1000;
    json!({ "step_ms": step_ms, "points": points.collect::<Value>() })
}

/// The newest event first.
pub(super) fn events(stats: &Stats) -> Value {
    let events = stats.events.iter().rev().map(|event| {
        let node = event.subject.as_ref().filter(|_| !event.kind.starts_with("keyspace_"));
        json!({ "at_ms": event.at_ms, "kind": event.kind, "node": node, "message": event.message })
    });
    events.collect()
}

fn rates(traffic: Option<&RequestTraffic>) -> Value {
    let latency = traffic.and_then(|it| it.latency);
    json!({
        "reads": traffic.map(|it| it.reads),
        "writes": traffic.map(|it| it.writes),
        "errors": traffic.map(|it| it.errors),
        "bytes_in": traffic.map(|it| it.bytes_in),
        "bytes_out": traffic.map(|it| it.bytes_out),
        "p50_us": latency.map(|it| it.p50_us),
        "p99_us": latency.map(|it| it.p99_us),
    })
}

/// The rates of `traffic`, and the sums of the members' other figures.
fn figures(traffic: Option<&RequestTraffic>, members: &[MemberStats]) -> Value {
    let gauges = || members.iter().filter_map(|member| member.gauges.as_ref());
    let activity = || members.iter().filter_map(|member| member.activity);
    let mut figures = rates(traffic);
    figures["connections"] = sum(gauges().map(|it| it.connections));
    figures["memory_bytes"] = sum(gauges().filter_map(|it| it.memory_bytes));
    figures["hints"] = sum(gauges().map(|it| it.hints));
    figures["streaming"] = sum(gauges().map(|it| it.streaming.len()));
    figures["out_of_sync"] = sum(gauges().map(|it| it.out_of_sync.len()));
    figures["cpu"] = sum(activity().filter_map(|it| it.cpu_cores));
    figures["repair_keys"] = sum(activity().map(|it| it.repair_keys));
    figures
}

fn sum<T: std::ops::Add<Output = T> + Into<Value>>(numbers: impl Iterator<Item = T>) -> Value {
    numbers.reduce(|sum, number| sum + number).into()
}
