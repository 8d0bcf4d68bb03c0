// The ranges of a keyspace with placement range: their size, their load and their moves.

import { h } from "./dom.js";
import { bytes, count, plural, rate } from "./format.js";
import { state } from "./model.js";
import { kvctl } from "./shell.js";
import { card, commandCard, heading, select, table } from "./widgets.js";

// A visitor who may not read the keyspace gets no bounds.
const HIDDEN = { from: "(hidden)", to: "(hidden)" };

const BOUNDS = [
  { title: "From", class: "name", cell: ({ bounds }) => (bounds ?? HIDDEN).from || "(start)" },
  { title: "To", class: "name", cell: ({ bounds }) => (bounds ?? HIDDEN).to ?? "(end)" },
];

const MOVE_COLUMNS = [
  ...BOUNDS,
  { title: "From partition", class: "number", cell: ({ source }) => String(source) },
  { title: "To partition", class: "number", cell: ({ target }) => String(target) },
  { title: "Keys copied", class: "number", cell: (move) => count(move.keys) },
  { title: "Copied", class: "number", cell: (move) => bytes(move.bytes) },
  { title: "Waits because", cell: ({ obstacle }) => obstacle ?? "" },
];

export const ranges = { path: "ranges", title: "Ranges", source: "ranges", view };

function view() {
  const { keyspaces, keyspace, ranges: all, moves } = state.ranges;
  if (!keyspace) {
    return [
      heading("Ranges", "No keyspace has placement range"),
      commandCard([
        ["Let a Redis database spread", kvctl("keyspace convert --placement range", ["db0"])],
      ]),
    ];
  }
  const onchange = ({ target }) => {
    location.hash = `#/ranges?${new URLSearchParams({ keyspace: target.value })}`;
  };
  const journals = new Set(all.map(({ partition }) => partition)).size;
  return [
    heading("Ranges", `${plural(all.length, "range")} in ${plural(journals, "journal")}`,
      h("div.row.inline", null,
        select("Keyspace", { value: keyspace, onchange }, keyspaces.map((name) => [name, name])))),
    moves.length === 0 ? null : card("Moves", null, table("Moves", MOVE_COLUMNS, moves)),
    h("section.card", null, table("Ranges", rangeColumns(), all, ({ bounds }) => bounds?.from)),
    commandCard([
      ["The same figures in a terminal", kvctl("keyspace ranges", [keyspace])],
      ["Change when ranges split", kvctl("keyspace alter --split-size 512MiB", [keyspace])],
    ]),
  ];
}

function rangeColumns() {
  return [
    ...BOUNDS,
    { title: "Partition", class: "number", cell: ({ partition }) => String(partition) },
    { title: "Leader", cell: ({ leader }) => leader ?? "none" },
    { title: "Keys", class: "number", cell: (range) => count(range.keys) },
    { title: "Size", class: "number", cell: (range) => bytes(range.bytes) },
    { title: "Calls/s", class: "number", cell: (range) => rate(range.calls_per_second) },
  ];
}
