// Why requests are slow: the nodes' verdict, and the latency beside everything that it consists of.

import { chart } from "./chart.js";
import { h } from "./dom.js";
import { UNKNOWN, compact, micros, rate } from "./format.js";
import { isMember, state } from "./model.js";
import { kvctl } from "./shell.js";
import {
  card, choice, commandCard, empty, heading, icon, note, select, table, withCode,
} from "./widgets.js";

const RANGES = [[120, "2 min"], [600, "10 min"], [1800, "30 min"], [3600, "1 h"]];
const OPERATIONS = ["get", "put", "delete", "scan", "cas", "increment", "update"];
/** The page that tells more about each kind of cause. */
const DETAILS = new Map([
  ["command", ["clients", "Clients"]],
  ["bulk", ["clients", "Clients"]],
  ["disk", ["disk", "Disk"]],
  ["peer", ["nodes", "Nodes"]],
  ["turn", ["bigkeys", "Big keys"]],
  ["queue", ["nodes", "Nodes"]],
  ["unknown", ["events", "Events"]],
]);

/** What a chart of latency shows. A stall catches too few requests to reach the p99. */
export const LATENCY_SERIES = [
  { field: "p99_us", name: "p99", class: "first" },
  { field: "p50_us", name: "p50", class: "second" },
  { field: "max_us", name: "max", class: "peak" },
];

const REQUEST_COLUMNS = [
  {
    title: "Keyspace",
    class: "name",
    cell: ({ keyspace, operation }) =>
      h("a", { href: linkWith({ keyspace, operation }) }, keyspace),
  },
  { title: "Operation", cell: ({ operation }) => h("span.tag", null, operation) },
  { title: "Requests/s", class: "number", cell: (row) => rate(row.per_second) },
  { title: "p50", class: "number", cell: ({ latency }) => micros(latency.p50_us) },
  { title: "p99", class: "number", cell: ({ latency }) => micros(latency.p99_us) },
  { title: "Max", class: "number", cell: ({ latency }) => micros(latency.max_us) },
];

const WAIT_COLUMNS = [
  { title: "Node", class: "name", cell: ({ node }) => node },
  { title: "Queue", class: "number", cell: ({ waits }) => micros(waits?.queue_us) },
  { title: "Sync", class: "number", cell: ({ waits }) => micros(waits?.sync_us) },
  {
    title: "Slowest peer",
    class: "number",
    cell: ({ waits, slowest_peer: peer }) => (peer ? `${peer}: ${micros(waits.peer_us)}` : UNKNOWN),
  },
  { title: "Longest turn", class: "number", cell: ({ waits }) => micros(waits?.longest_turn_us) },
  { title: "Held up", class: "number", cell: ({ waits }) => micros(waits?.held_up_us) },
  { title: "Background work", cell: ({ waits }) => (waits ? running([waits]) : UNKNOWN) },
];

export const latency = { path: "latency", title: "Latency", source: "latency", view };

function view() {
  const { requests, nodes, silent, history, at, step_ms: stepMs } = state.latency;
  const rangeSeconds = Number(state.query.get("range") ?? RANGES[0][0]);
  const shown = {
    points: history.map(pointOf),
    step_ms: stepMs || 1000,
    endMs: at,
    nodes: state.cluster.members.filter(isMember).length,
  };
  const keyspaces = [
    ...state.cluster.keyspaces.map(({ name }) => name),
    ...requests.map(({ keyspace }) => keyspace),
  ];
  const rows = [...nodes, ...silent.map((node) => ({ node }))];
  return [
    heading("Latency", "From a request's arrival to its reply, on all ports",
      h("div.row.inline", null,
        filter("Keyspace", "keyspace", keyspaces),
        filter("Operation", "operation", OPERATIONS))),
    silent.length > 0 && note("warn",
      `Unknown for ${silent.join(", ")}: no response, or an older version.`),
    verdict(),
    h("div.section-head", null,
      h("h2", null, "Latency, and the longest waits on any node"),
      choice("Time range", RANGES, rangeSeconds, (range) => location.assign(linkWith({ range })))),
    h("div.charts", null, charts().map((spec) => chart(spec, shown, rangeSeconds * 1000))),
    card("Requests", lastSeconds(), requests.length > 0
      ? table("Latency by keyspace and operation", REQUEST_COLUMNS, requests,
        (row) => `${row.keyspace} ${row.operation}`)
      : empty("No requests", "The nodes that have responded have served none.")),
    card("Waits", lastSeconds(), table("Waits by node", WAIT_COLUMNS, rows)),
    commandCard([["The same figures in a terminal", kvctl("top")]]),
  ];
}

function verdict() {
  const { verdict: sentence, causes, total } = state.latency;
  const calm = total ? "good" : "idle";
  return h("section.card", { "aria-label": "Verdict" },
    h("div.card-head", null,
      h("h2.latency-verdict", null, icon(causes.length > 0 ? "warn" : calm), sentence),
      lastSeconds()),
    h("ul.problems", { "aria-label": "Causes" }, causes.map(cause)));
}

function cause({ kind, node, message }) {
  const [finding, ...advice] = message.split("; ");
  const details = DETAILS.get(kind);
  return h("li", { "data-cause": kind, "data-node": node },
    h("p", null,
      h("strong", null, finding[0].toUpperCase() + finding.slice(1)),
      h("span.muted", null, withCode(advice.join("; ")))),
    details && h("a", { href: `#/${details[0]}` }, details[1]));
}

function pointOf({ age_ms: ageMs, nodes, latency: quantiles, waits }) {
  const slots = slotsOf([waits]);
  return { ...quantiles, ...waits, slots, nodes, at_ms: state.latency.at - ageMs };
}

function charts() {
  const { total, nodes } = state.latency;
  const waits = nodes.map((node) => node.waits);
  const time = { format: micros, formatAxis: micros, least: 400 };
  const wait = (title, unit, field, name, ...more) => {
    const known = waits.flatMap((one) => one[field] ?? []);
    const current = micros(known.length > 0 ? Math.max(...known) : null);
    return { ...time, title, unit, current, series: [{ field, name, class: "first" }, ...more] };
  };
  return [
    {
      ...time,
      title: "Latency",
      current: micros(total?.p99_us),
      unit: "p99",
      series: LATENCY_SERIES,
    },
    wait("Queues", "p99 until a request is taken up", "queue_us", "queue"),
    wait("Syncs", "p99 until a write is durable", "sync_us", "sync"),
    wait("Peers", "p99 of the slowest", "peer_us", "peer"),
    wait("Longest turn", "of any thread", "longest_turn_us", "turn",
      { field: "held_up_us", name: "slow command", class: "peak" }),
    {
      title: "Background work",
      current: rate(waits.length > 0 ? slotsOf(waits) : null),
      unit: waits.length > 0 ? `slots/s · ${running(waits)}` : "slots/s",
      series: [{ field: "slots", name: "slots", class: "first" }],
      format: (value) => (value == null ? UNKNOWN : `${rate(value)}/s`),
      formatAxis: compact,
      least: 4,
    },
  ];
}

function slotsOf(waits) {
  const rates = waits.flatMap((one) => Object.values(one.background_slots_per_second));
  return rates.reduce((sum, slots) => sum + slots, 0);
}

/** The kinds of background work that are running. */
function running(waits) {
  const kinds = new Set(waits.flatMap((one) => Object.keys(one.background_slots_per_second)));
  return [...kinds].sort().join(", ") || "none";
}

function lastSeconds() {
  return h("span.muted", null, "the last ten seconds");
}

function filter(label, field, names) {
  const value = state.query.get(field) ?? "";
  const onchange = ({ target }) => location.assign(linkWith({ [field]: target.value }));
  const options = [...new Set([...names, value])].filter(Boolean).map((name) => [name, name]);
  return select(label, { value, onchange }, [["", "all"], ...options]);
}

/** The address of this page with some of its parameters changed. */
function linkWith(changes) {
  const query = new URLSearchParams(state.query);
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  return `#/latency?${query}`;
}
