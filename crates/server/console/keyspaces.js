// The keyspaces, with their settings, size and load.

import { h } from "./dom.js";
import { bytes, count, exactBytes, exactDuration, percent, plural, rate } from "./format.js";
import { byName, state, update } from "./model.js";
import { kvctl } from "./shell.js";
import {
  badge, card, command, heading, hiddenKeyspacesNote, meter, missingNote, select, table,
} from "./widgets.js";

const COLUMNS = [
  { title: "Keyspace", class: "name", cell: name },
  { title: "Mode", cell: (it) => h("span.tag", null, it.mode) },
  { title: "Placement", cell: placement },
  { title: "Replication", cell: (it) => it.replication },
  { title: "Quorum", cell: (it) => it.consistency },
  { title: "Read / write level", cell: (it) => `${it.read} / ${it.write}` },
  { title: "Default TTL", cell: (it) => (it.ttl_ms == null ? "none" : exactDuration(it.ttl_ms)) },
  { title: "Size limit", class: "number", cell: (it) => exactBytes(it.max_pair_bytes || null) },
  { title: "Keys", class: "number", cell: (it) => count(it.keys) },
  { title: "Stored", class: "number", cell: ({ stats }) => bytes(stats?.bytes) },
  { title: "Reads/s", class: "number", cell: ({ stats }) => rate(stats?.reads_per_second) },
  { title: "Writes/s", class: "number", cell: ({ stats }) => rate(stats?.writes_per_second) },
];

const CACHE_COLUMNS = [
  { title: "Keyspace", class: "name", cell: name },
  { title: "Eviction", cell: ({ eviction }) => eviction },
  { title: "Limit", class: "number", cell: ({ cache }) => exactBytes(cache.max_bytes) },
  { title: "Used", class: "number", cell: ({ cache }) => bytes(cache.used_bytes) },
  { title: "Fill", cell: ({ cache }) => meter(cache.used_bytes / cache.max_bytes) },
  { title: "Hit ratio", class: "number", cell: ({ cache }) => percent(hitRatio(cache)) },
  { title: "Evictions", class: "number", cell: ({ cache }) => count(cache.evictions) },
];

/** The keyspace that the commands are for. */
let chosen = "default";

export const keyspaces = { path: "keyspaces", title: "Keyspaces", view };

function view() {
  const all = state.cluster.keyspaces.toSorted(byName);
  const names = all.map((keyspace) => keyspace.name);
  const hidden = state.cluster.hidden_keyspaces;
  return [
    heading("Keyspaces", `${plural(all.length + hidden, "keyspace")} · keys are estimated` +
      " · sizes include all replicas"),
    missingNote(state.cluster.stats.silent),
    hiddenKeyspacesNote(hidden),
    all.length > 0 &&
      h("section.card", null, table("Keyspaces", COLUMNS, all, (keyspace) => keyspace.name)),
    caches(all.filter(({ stats }) => stats?.cache)),
    all.length > 0 && commands(names, names.includes(chosen) ? chosen : names[0]),
  ];
}

function caches(limited) {
  if (limited.length === 0) return null;
  const rows = limited.map((keyspace) => ({ ...keyspace, cache: keyspace.stats.cache }));
  return card("Caches", "one copy of the data · counted since the nodes started",
    table("Caches", CACHE_COLUMNS, rows, (keyspace) => keyspace.name));
}

function hitRatio({ hits, misses }) {
  return hits + misses === 0 ? null : hits / (hits + misses);
}

function name(keyspace) {
  const href = `#/key?${new URLSearchParams({ keyspace: keyspace.name })}`;
  return keyspace.readable ? h("a", { href }, keyspace.name) : keyspace.name;
}

function placement({ placement: current, conversion }) {
  if (!conversion) return current;
  const goal = conversion.placement === current
    ? "copying to new replicas"
    : `converting to ${conversion.placement}`;
  return badge("warn", `${goal}: ${conversion.phase}`);
}

function commands(names, keyspace) {
  const onchange = ({ target }) => {
    chosen = target.value;
    update();
  };
  return card("Commands",
    h("div.row.inline", null,
      select("For", { value: keyspace, onchange }, names.map((it) => [it, it]))),
    h("div.commands", null,
      command("Count its keys", kvctl("count", [], keyspace)),
      command("Export it", kvctl("export", [], keyspace)),
      command("Change a setting", kvctl("keyspace alter --max-pair 64KiB", [keyspace])),
      command("Delete all its keys", kvctl("keyspace truncate", [keyspace])),
      command("Create another keyspace", kvctl("keyspace create NAME --mode lww"))));
}
