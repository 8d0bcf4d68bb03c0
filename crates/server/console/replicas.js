// How a key is stored and read: each replica's versions, as in `kvctl why`, and a traced read.

import { getJson } from "./api.js";
import { h } from "./dom.js";
import { UNKNOWN, bytes, dateTime, list, micros } from "./format.js";
import { update } from "./model.js";
import { badge, card, meter, note, table } from "./widgets.js";

const STEPS = new Map(Object.entries({
  begun: () => "Request started",
  forwarded: (node) => `Forwarded to ${node}`,
  read: () => "Local record read",
  sent: () => "Sent to the replicas",
  answered: (node) => `${node} responded`,
  done: () => "Response sent to the client",
}));

export function replicasCard(why) {
  if (why.error) return card("Replicas", null, note("bad", why.error.message));
  const records = why.replicas.filter((replica) => !replica.error).map(identity);
  const verdict = new Set(records).size > 1 ? badge("warn", "replicas differ")
    : records.length < why.replicas.length ? badge("warn", "not all responded")
    : badge("good", "replicas agree");
  const columns = [
    { title: "Replica", class: "name", cell: (it) => it.name },
    { title: "Versions", class: "wide", cell: versions },
    why.replicas.some((it) => it.ballot) && { title: "Ballot", cell: (it) => it.ballot ?? UNKNOWN },
    { title: "Pending hints", cell: hints },
    // The record of a large value is only the root of its pages.
    why.replicas.every((it) => it.paged_bytes == null) &&
      { title: "Record size", class: "number", cell: (it) => bytes(it.found ? it.bytes : null) },
  ];
  const fallbacks = why.fallbacks.length > 0 && ` · fallback nodes: ${why.fallbacks.join(", ")}`;
  return card("Replicas", verdict,
    h("p.muted", null, `Partition ${why.partition}`, fallbacks),
    table("Replicas", columns.filter(Boolean), why.replicas, (replica) => replica.name),
    why.silent.length > 0 &&
      note("warn", `${list(why.silent)} did not report hints, and may hold more.`),
    why.purge_waits.map((message) => note("idle", `Not purged yet: ${message}`)));
}

export function traceCard(lookup) {
  const { trace } = lookup;
  const onclick = async () => {
    lookup.trace = await getJson("trace", lookup.query).catch((error) => ({ error, steps: [] }));
    update();
  };
  const lastUs = Math.max(1, ...(trace?.steps ?? []).map((step) => step.at_us));
  const describe = ({ event, node }) => STEPS.get(event)?.(node) ?? `${event} ${node ?? ""}`;
  const columns = [
    { title: "Step", class: "name", cell: describe },
    { title: "Elapsed", class: "wide", cell: (it) => meter(it.at_us / lastUs, micros(it.at_us)) },
  ];
  return card("Trace", h("button", { id: "trace", onclick }, "Trace a read"),
    !trace && h("p.muted", null, "Reads the key once more, and shows the time of each step."),
    trace?.error && note("bad", trace.error.message),
    trace?.steps.length > 0 && table(`Steps on ${trace.node}`, columns, trace.steps));
}

/** Equal for replicas that have the same versions. */
function identity(replica) {
  return replica.versions.map((it) => `${it.actor}@${it.timestamp}`).sort().join();
}

function versions(replica) {
  if (replica.error) return note("bad", replica.error);
  if (replica.versions.length === 0) return h("span.muted", null, "no record");
  const size = (version) => bytes(replica.paged_bytes ?? version.bytes);
  return replica.versions.map((it) => h("div", null,
    it.tombstone ? "tombstone" : `${it.expired ? "expired value" : "value"} of ${size(it)}`,
    h("span.muted", null, it.timestamp_is_bound ? " · no later than " : " · ", dateTime(it.at_ms),
      it.node && ` by ${it.node}`)));
}

function hints(replica) {
  if (replica.hints.length === 0) return h("span.muted", null, "none");
  return replica.hints.map(({ holder, owed }) =>
    h("div", null, `on ${holder}`, owed && h("span.muted", null, " · counted towards W")));
}
