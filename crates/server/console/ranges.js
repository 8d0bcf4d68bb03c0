// The ranges of a keyspace with placement range: their size, their load and their moves.

import { h } from "./dom.js";
import { bytes, count, duration, plural, rate } from "./format.js";
import { state } from "./model.js";
import { kvctl } from "./shell.js";
import { card, commandCard, heading, hiddenKeyspacesNote, note, select, table } from "./widgets.js";

// A visitor who may not read the keyspace gets no bounds.
const HIDDEN = { from: "(hidden)", to: "(hidden)" };

const BOUNDS = [
  { title: "From", class: "bound", cell: ({ bounds }) => (bounds ?? HIDDEN).from || "(start)" },
  { title: "To", class: "bound", cell: ({ bounds }) => (bounds ?? HIDDEN).to ?? "(end)" },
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
  const { keyspaces, keyspace, ranges: all, moves, hidden_keyspaces: hidden } = state.ranges;
  if (!keyspace && hidden > 0) return [heading("Ranges"), hiddenKeyspacesNote(hidden)];
  if (!keyspace) {
    const isSingle = ({ mode, placement }) => mode === "strong" && placement === "single";
    const single = state.cluster.keyspaces.find(isSingle)?.name;
    return [
      heading("Ranges", "No keyspace has placement range"),
      commandCard([
        single && ["Let a keyspace spread", kvctl("keyspace convert --placement range", [single])],
        ["Create one", kvctl("keyspace create NAME --mode strong --placement range")],
      ]),
    ];
  }
  const onchange = ({ target }) => {
    location.hash = `#/ranges?${new URLSearchParams({ keyspace: target.value })}`;
  };
  const journals = new Set(all.map(({ partition }) => partition)).size;
  const asked = state.query.get("keyspace");
  const oldestMs = Math.max(0, ...all.map((range) => range.size_age_ms ?? 0));
  return [
    heading("Ranges", `${plural(all.length, "range")} in ${plural(journals, "journal")}`,
      h("div.row.inline", null,
        select("Keyspace", { value: keyspace, onchange }, keyspaces.map((name) => [name, name])))),
    hiddenKeyspacesNote(hidden),
    asked && !keyspaces.includes(asked) &&
      note("warn", `Showing ${keyspace}, because no keyspace ${asked} with ranges is visible.`),
    all.some((range) => range.keys === null) &&
      note("idle", "A range without figures is being measured, or its journal does not respond."),
    oldestMs > 0 && note("idle", `Large ranges were measured up to ${duration(oldestMs)} ago.`),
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
