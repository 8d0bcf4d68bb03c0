// What the data directories hold, how that has changed, and what will free it.

import { chart } from "./chart.js";
import { h } from "./dom.js";
import { bytes, duration, plural, signed, zone } from "./format.js";
import { state } from "./model.js";
import { kvctl } from "./shell.js";
import {
  card, commandCard, empty, heading, meter, missingNote, select, table, withCode,
} from "./widgets.js";

const KEYSPACE_PARTS = ["live", "garbage", "journal", "log"];
const NODE_PARTS = [...KEYSPACE_PARTS, "hints", "reserve", "other"];
const SHORTEST_RANGE_MS = 120000;

export const disk = { path: "disk", title: "Disk", source: "disk", view };

function view() {
  const { nodes, total, silent, selection } = state.disk;
  const parts = selection.keyspace ? KEYSPACE_PARTS : NODE_PARTS;
  const chosen = nodes.filter(({ node }) => !selection.node || node === selection.node);
  const names = new Set([...nodes.map(({ node }) => node), ...silent]);
  // Only the engine lsm tells the shares of keyspaces.
  const isKnown = total !== null &&
    (!selection.keyspace || chosen.some(({ keyspaces }) => selection.keyspace in keyspaces));
  const room = (node) => node.free_bytes && Math.max(0, node.free_bytes - node.kept_free_bytes);
  return [
    heading("Disk", "The parts of a node sum to the size of its data directory",
      h("div.row.inline", null,
        filter("Node", "node", [...names]),
        filter("Keyspace", "keyspace", state.cluster.keyspaces.map(({ name }) => name)))),
    missingNote(silent),
    isKnown ? history(parts) : h("section.card", null, unknown(selection, total)),
    isKnown && card("Parts", null, table("Parts", partColumns(total), parts)),
    isKnown && card("Keyspaces", h("span.muted", null, selection.node ?? "all nodes below"),
      table("Disk by keyspace", sizeColumns("keyspace", KEYSPACE_PARTS), byKeyspace(chosen))),
    card("Nodes", null, table("Disk by node", [
      ...sizeColumns("node", NODE_PARTS),
      { title: "Room for writes", class: "number", cell: (node) => bytes(room(node)) },
    ], nodes)),
    commandCard([
      ["The same figures in a terminal", kvctl("disk")],
      ["Reclaim the garbage now", kvctl("compact")],
    ]),
  ];
}

function unknown({ node, keyspace }, total) {
  if (total !== null) return empty("Unknown", `The engine does not tell the size of ${keyspace}.`);
  return empty("Unknown", `${node ?? "No node"} has ${node ? "not " : ""}reported its disk usage.`);
}

function history(parts) {
  const { history: points, total, nodes, selection, now_ms: endMs } = state.disk;
  const spec = {
    title: "Over time",
    current: bytes(sum(total)),
    unit: `on disk, on ${selection.node ?? plural(nodes.length, "node")}` +
      ` · times in ${zone(endMs)}`,
    series: parts.map((part) => ({ field: part, name: part, class: `part-${part}` })),
    format: bytes,
    formatAxis: bytes,
    least: 4000,
  };
  const shown = {
    points: points.map((point) => ({ ...point.parts, at_ms: endMs - point.age_ms })),
    step_ms: points.at(-2)?.age_ms ?? 5000,
    endMs,
  };
  return chart(spec, shown, Math.max(points[0].age_ms, SHORTEST_RANGE_MS));
}

function partColumns(total) {
  const { history: [first], freed_by: freedBy } = state.disk;
  return [
    { title: "Part", class: "name", cell: (part) => part },
    { title: "Size", cell: (part) => meter(total[part] / (sum(total) || 1), bytes(total[part])) },
    {
      title: `In ${duration(first.age_ms)}`,
      class: "number",
      cell: (part) => signed(total[part] - first.parts[part], bytes),
    },
    { title: "Freed by", class: "prose", cell: (part) => withCode(freedBy[part]) },
  ];
}

/** Columns for rows that have `parts`, and their name in `field`. */
function sizeColumns(field, parts) {
  const name = (row) => h("a", { href: linkWith(field, row[field]) }, row[field]);
  const title = (word) => word[0].toUpperCase() + word.slice(1);
  return [
    { title: title(field), class: "name", cell: name },
    { title: "Total", class: "number", cell: (row) => bytes(sum(row.parts)) },
    ...parts.map((part) =>
      ({ title: title(part), class: "number", cell: (row) => bytes(row.parts[part]) })),
  ];
}

/** The sums over some nodes, the largest first. */
function byKeyspace(nodes) {
  const rows = new Map();
  for (const [keyspace, own] of nodes.flatMap((node) => Object.entries(node.keyspaces))) {
    if (!rows.has(keyspace)) rows.set(keyspace, { keyspace, parts: {} });
    const { parts } = rows.get(keyspace);
    for (const part of KEYSPACE_PARTS) parts[part] = (parts[part] ?? 0) + own[part];
  }
  return [...rows.values()].sort((a, b) => sum(b.parts) - sum(a.parts));
}

function filter(label, field, names) {
  const onchange = ({ target }) => location.assign(linkWith(field, target.value));
  const value = state.disk.selection[field] ?? "";
  const options = [...new Set([...names, value])].filter(Boolean).map((name) => [name, name]);
  return select(label, { value, onchange }, [["", "all"], ...options]);
}

/** The address of this page with one filter changed. */
function linkWith(field, value) {
  const query = new URLSearchParams(state.selectionFailure ? {} : state.query);
  if (value) query.set(field, value);
  else query.delete(field);
  return `#/disk?${query}`;
}

function sum(parts) {
  return Object.values(parts).reduce((total, size) => total + size, 0);
}
