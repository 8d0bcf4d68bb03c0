// Where replicas are, which ones are moving, and how far anti-entropy repair has come.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, list, plural } from "./format.js";
import { grid, legend } from "./grid.js";
import { problemsOf, state, update } from "./model.js";
import { kvctl } from "./shell.js";
import {
  card, commandCard, empty, facts, heading, meter, note, select, withCode,
} from "./widgets.js";

/** A cluster may have 65,536 partitions; the grid shows this many at a time. */
const PAGE = 256;

/** What the user has chosen: a node's name or "", the first partition shown, and a partition. */
const shown = { node: "", first: 0, chosen: null };

export const partitions = { path: "partitions", title: "Partitions", source: "partitions", view };

function view() {
  const map = withStuckMoves(state.partitions);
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

/** Marks the moves that need a node for which health reports a stall. Some stalls affect all. */
function withStuckMoves(map) {
  const stalls = problemsOf("rebalance_stuck");
  const isStuck = ({ partition, to }) => stalls.some(({ node }) =>
    node === null || [to, ...map.holders[partition]].some((index) => map.nodes[index] === node));
  return { ...map, moves: map.moves.map((move) => ({ ...move, stuck: isStuck(move) })) };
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
  const stuck = moves.filter((move) => move.stuck).length;
  return card("Rebalancing",
    h("span.muted", null, moves.length === 0 ? "No moves are pending"
      : targets.length > 0 && `To ${list(targets)}`),
    facts([
      ["Replicas to move", count(total)],
      ["Moving now", count(moves.filter((move) => move.begun && !move.stuck).length)],
      stuck > 0 && ["Stuck", count(stuck)],
      ["Data to move", bytes(remaining)],
    ]),
    problemsOf("rebalance_stuck").map(({ message }) => note("bad", withCode(message))));
}

function repair({ sync, repair: counters, node }) {
  const synced = sync.replace(/[^s]/g, "").length;
  const held = sync.replaceAll("-", "").length;
  const lagging = sync.replace(/[^x]/g, "").length;
  return card("Repair", h("span.muted", null, "Confirmed by every replica"),
    facts([
      ["Confirmed in sync",
        held > 0 ? meter(synced / held, `${count(synced)} of ${count(held)}`) : UNKNOWN],
      [`Comparisons due on ${node}`, count(counters?.waiting)],
      [`Keys fetched by ${node}`, count(counters?.keys)],
    ]),
    lagging > 0 &&
      note("warn", `In ${plural(lagging, "partition")}, a replica is down or behind.`));
}

function describe({ holders, nodes, moves, sync }, partition) {
  if (partition === null) return "Point at a partition, or use the arrow keys, for its details.";
  const move = ({ from, to, begun, stuck }) => {
    const what = from == null ? `Adding a replica on ${nodes[to]}`
      : to == null ? `Removing the replica on ${nodes[from]}`
      : `Moving from ${nodes[from]} to ${nodes[to]}`;
    return `${what} (${stuck ? "stuck" : begun ? "in progress" : "waiting"}). `;
  };
  const repaired = {
    s: "Its replicas agree.",
    u: "Not all replicas have confirmed that they agree.",
    x: "A replica is down or behind.",
  };
  return [
    h("strong", null, `Partition ${partition}`),
    ` is on ${list(holders[partition].map((holder) => nodes[holder]))}. `,
    moves.filter((it) => it.partition === partition).map(move).join(""),
    repaired[sync[partition]],
  ];
}
