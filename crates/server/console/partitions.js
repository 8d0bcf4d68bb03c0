// Where replicas are, which ones are moving, and how far anti-entropy repair has come.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, list, plural } from "./format.js";
import { grid, legend } from "./grid.js";
import { state, update } from "./model.js";
import { kvctl } from "./shell.js";
import { card, commandCard, empty, facts, heading, meter, select } from "./widgets.js";

/** A cluster may have 65,536 partitions; the grid shows this many at a time. */
const PAGE = 256;

/** What the user has chosen: a node's name or "", the first partition shown, and a partition. */
const shown = { node: "", first: 0, chosen: null };

export const partitions = { path: "partitions", title: "Partitions", source: "partitions", view };

function view() {
  const map = state.partitions;
  if (map.count === 0) {
    return [
      heading("Partitions"),
      empty("There is no layout yet", "The cluster is waiting for its initial nodes."),
    ];
  }
  const first = shown.first < map.count ? shown.first : 0;
  const end = Math.min(first + PAGE, map.count);
  const all = [...map.nodes.keys()]
    .sort((a, b) => map.nodes[a].localeCompare(map.nodes[b], "en", { numeric: true }));
  const filtered = all.filter((node) => map.nodes[node] === shown.node);
  const chosen = shown.chosen !== null && shown.chosen < end ? shown.chosen : null;
  const choose = (partition) => show({ chosen: partition });
  return [
    heading("Partitions",
      `${plural(map.count, "partition")} · replication ${state.cluster.replication ?? UNKNOWN}` +
      ` · layout epoch ${map.epoch}`),
    h("div.pair", null, rebalancing(map), repair(map)),
    card("Replica placement", filters(map, all),
      legend(),
      grid(map, { first, end, rows: filtered.length > 0 ? filtered : all, chosen, choose }),
      h("p.detail", { role: "status" }, describe(map, chosen))),
    commandCard([
      ["Follow rebalancing", kvctl("layout show --watch")],
      ["Compare all replicas now", kvctl("repair --watch")],
      ["Limit the transfer rate", kvctl("layout rate 16MiB")],
    ]),
  ];
}

function show(changes) {
  Object.assign(shown, changes);
  update();
}

function filters(map, nodes) {
  const ranges = Array.from({ length: Math.ceil(map.count / PAGE) }, (_, page) =>
    [page * PAGE, `${page * PAGE} to ${(page + 1) * PAGE - 1}`]);
  const onRange = ({ target }) => show({ first: Number(target.value), chosen: null });
  const onNode = ({ target }) => show({ node: target.value });
  const names = nodes.map((node) => [map.nodes[node], map.nodes[node]]);
  return h("div.row.inline", null,
    ranges.length > 1 && select("Partitions", { value: shown.first, onchange: onRange }, ranges),
    select("Node", { id: "node-filter", value: shown.node, onchange: onNode },
      [["", "All nodes"], ...names]));
}

function rebalancing({ moves, move_count: total, nodes, bytes_to_move: remaining }) {
  const targets = [...new Set(moves.flatMap((move) => nodes[move.to] ?? []))];
  return card("Rebalancing",
    h("span.muted", null, moves.length === 0 ? "No moves are pending"
      : targets.length > 0 && `To ${list(targets)}`),
    facts([
      ["Replicas to move", count(total)],
      ["Moving now", count(moves.filter((move) => move.begun).length)],
      ["Data to move", bytes(remaining)],
    ]));
}

function repair({ sync, repair: counters, node }) {
  const synced = sync.replace(/[^s]/g, "").length;
  const held = sync.replaceAll("-", "").length;
  return card("Repair", h("span.muted", null, `As ${node} sees its own partitions`),
    facts([
      ["Confirmed in sync",
        held > 0 ? meter(synced / held, `${count(synced)} of ${count(held)}`) : UNKNOWN],
      ["Comparisons due", count(counters?.waiting)],
      ["Keys fetched", count(counters?.keys)],
    ]));
}

function describe({ holders, nodes, moves, sync, node }, partition) {
  if (partition === null) return "Point at a partition, or use the arrow keys, for its details.";
  const move = ({ from, to, begun }) => {
    const what = from == null ? `Adding a replica on ${nodes[to]}`
      : to == null ? `Removing the replica on ${nodes[from]}`
      : `Moving from ${nodes[from]} to ${nodes[to]}`;
    return `${what} (${begun ? "in progress" : "waiting"}). `;
  };
  const repaired = { s: `In sync on ${node}.`, u: `Not known to be in sync on ${node}.` };
  return [
    h("strong", null, `Partition ${partition}`),
    ` is on ${list(holders[partition].map((holder) => nodes[holder]))}. `,
    moves.filter((it) => it.partition === partition).map(move).join(""),
    repaired[sync[partition]],
  ];
}
