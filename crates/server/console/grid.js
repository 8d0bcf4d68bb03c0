// The picture of replica placement: a row for each node, and a column for each partition. Every
// kind of cell has its own shape. All cells of a kind in a row are one path, which keeps large
// clusters cheap to draw.

import { h } from "./dom.js";
import { memberNamed, toneOf } from "./model.js";

const CELL = 16;
/** The name and the path of each kind of cell, relative to the cell's corner. */
const KINDS = {
  held: ["Replica", "m2 2h12v12h-12z"],
  lost: ["Replica on an unavailable node", "m4 4l8 8m0-8l-8 8"],
  arriving: ["Receiving", "m8 2l6.5 12h-13z"],
  planned: ["Waiting to receive", "m8 3.5l5 9.5h-10z"],
  stuck: ["Stuck", "m8 3.5l5 9.5h-10zm0 4v3"],
  departing: ["Moving away", "m2 2h12l-6 12z"],
  synced: ["Replicas agree", "m4.5 8.5l2.5 2.5l4.5-6"],
  unsynced: ["Not confirmed yet", "m8 4l4 4l-4 4l-4-4z"],
  lagging: ["A replica is down or behind", "m8 3l5 5l-5 5l-5-5z"],
};
const SYNC_KINDS = { s: "synced", u: "unsynced", x: "lagging" };

export function legend() {
  return h("ul.legend", { "aria-label": "Legend" }, Object.entries(KINDS).map(([kind, [name]]) =>
    h("li", null,
      h("svg.icon", { viewBox: `0 0 ${CELL} ${CELL}`, "aria-hidden": "true" }, cells(kind, [0])),
      name)));
}

/**
 * Draws the partitions from `first` to before `end` of the API's `map`, for the nodes at the
 * indexes `rows`. `choose` is called with the partition that the user points at.
 */
export function grid(map, { first, end, rows, chosen, choose }) {
  const columns = innerWidth >= 1000 ? 64 : innerWidth >= 560 ? 32 : 16;
  const moves = Map.groupBy(map.moves, (move) => move.partition);
  const onkeydown = (event) => {
    const steps = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns };
    if (!(event.key in steps)) return;
    event.preventDefault();
    choose(chosen === null ? first : Math.min(Math.max(chosen + steps[event.key], first), end - 1));
  };

  const bands = [];
  for (let start = first; start < end; start += columns) {
    const length = Math.min(columns, end - start);
    const row = (label, kindAt) => [
      h("span.label", { title: label }, label),
      strip({ start, length, columns, chosen, choose }, kindAt),
    ];
    bands.push(h("div.band", { key: start },
      h("span"),
      h("div.ruler", null, Array.from({ length: columns / 8 }, (_, index) =>
        h("span", null, index * 8 < length && start + index * 8))),
      rows.map((node) => {
        const tone = toneOf(memberNamed(map.nodes[node])?.state);
        const isLost = ["bad", "warn", "idle"].includes(tone);
        return row(map.nodes[node], (it) => kindOf(node, map.holders[it], moves.get(it), isLost));
      }),
      row("sync", (partition) => SYNC_KINDS[map.sync[partition]])));
  }
  return h("div.grid", {
    tabindex: 0,
    role: "application",
    "aria-label": "Replicas of each partition. The arrow keys choose a partition.",
    onkeydown,
  }, bands);
}

function kindOf(node, holders, moves = [], isLost) {
  const incoming = moves.find((move) => move.to === node);
  if (incoming?.stuck) return "stuck";
  if (incoming) return incoming.begun ? "arriving" : "planned";
  if (!holders.includes(node)) return undefined;
  if (isLost) return "lost";
  return moves.some((move) => move.from === node) ? "departing" : "held";
}

function strip({ start, length, columns, chosen, choose }, kindAt) {
  const offsets = Array.from({ length }, (_, offset) => offset);
  const byKind = Map.groupBy(offsets, (offset) => kindAt(start + offset));
  const point = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    const offset = Math.floor(((clientX - left) / width) * columns);
    if (offset >= 0 && offset < length && start + offset !== chosen) choose(start + offset);
  };
  const isChosenHere = chosen !== null && chosen >= start && chosen < start + length;
  return h("svg", {
    viewBox: `0 0 ${columns * CELL} ${CELL}`,
    "aria-hidden": "true",
    onpointermove: point,
    onpointerdown: point,
  },
    isChosenHere && h("rect.chosen", { x: (chosen - start) * CELL, width: CELL, height: CELL }),
    cells("vacant", byKind.get(undefined), "m7.2 7.2h1.6v1.6h-1.6z"),
    Object.keys(KINDS).map((kind) => cells(kind, byKind.get(kind))));
}

function cells(kind, offsets, shape = KINDS[kind][1]) {
  const path = offsets?.map((offset) => `M${offset * CELL} 0${shape}`).join("");
  return path && h("path.cell", { class: kind, d: path });
}
