// Recent changes of the cluster, newest first.

import { h } from "./dom.js";
import { dateTime, duration, moment, zone } from "./format.js";
import { state, update } from "./model.js";
import { kvctl } from "./shell.js";
import { commandCard, empty, heading, icon, select, withCode } from "./widgets.js";

const TONES = new Map(Object.entries({
  up: "good",
  restarted: "good",
  rebalance_finished: "good",
  recovery_finished: "good",
  rebuild_finished: "good",
  catch_up_finished: "good",
  quorum_regained: "good",
  joined: "busy",
  rebalance_started: "busy",
  suspect: "warn",
  recovery_started: "warn",
  rebuild_started: "warn",
  catch_up_started: "warn",
  stopped: "warn",
  quorum_lost: "bad",
  unreachable: "bad",
  down: "bad",
}));

/** The node whose events are shown; "" for all. */
let chosen = "";

export const events = { path: "events", title: "Events", view };

/** The events of the cluster, the newest first. */
export function latestEvents() {
  // A node notes the changes of members a moment after those of its view.
  return state.cluster.stats.events.toSorted((a, b) => a.at - b.at).reverse();
}

/** The subject of an event, unless that is a keyspace. */
function nodeOf({ kind, subject }) {
  return kind.startsWith("keyspace_") ? null : subject;
}

export function eventList(shown) {
  if (shown.length === 0) return empty("No events", "Membership and layout changes appear here.");
  return h("ol.events", null, shown.map((event) =>
    h("li", { key: `${event.at} ${event.message}` },
      h("time.muted", { title: dateTime(event.at) }, moment(event.at, state.cluster.now_ms)),
      icon(TONES.get(event.kind) ?? "idle"),
      h("span", null, withCode(event.message)),
      h("span.muted.age", null, `${duration(state.cluster.now_ms - event.at)} ago`))));
}

function view() {
  const { node, now_ms: nowMs } = state.cluster;
  const all = latestEvents();
  const names = [...new Set([chosen, ...all.map(nodeOf)])].filter(Boolean)
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const onchange = ({ target }) => {
    chosen = target.value;
    update();
  };
  return [
    heading("Events",
      `What ${node} has observed since it started, newest first · times in ${zone(nowMs)}`,
      h("div.row.inline", null, select("Node", { value: chosen, onchange },
        [["", "All nodes"], ...names.map((name) => [name, name])]))),
    h("section.card", null, eventList(all.filter((event) => !chosen || nodeOf(event) === chosen))),
    commandCard([
      ["Follow membership changes", kvctl("status --watch")],
      ["Collect the events and settings of all nodes", kvctl("debug-bundle", ["kvorum.tar.gz"])],
    ]),
  ];
}
