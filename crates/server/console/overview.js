// The overview: health and its reasons, live charts, the nodes at a glance, and recent events.

import { chart, partialRuns } from "./chart.js";
import { h } from "./dom.js";
import { eventList, latestEvents } from "./events.js";
import {
  UNKNOWN, bytes, compact, count, duration, micros, percent, plural, rate, zone,
} from "./format.js";
import { LATENCY_SERIES } from "./latency.js";
import {
  byName, isMember, memberNamed, state, statsOf, throughput, toneOf, update,
} from "./model.js";
import { refresh } from "./poll.js";
import { safetyAnswers } from "./safety.js";
import { kvctl } from "./shell.js";
import {
  card, choice, command, conditionBadges, facts, icon, missingNote, note, stateBadge, withCode,
} from "./widgets.js";

const RANGES = [[120, "2 min"], [600, "10 min"], [1800, "30 min"], [3600, "1 h"]];

/** For each kind of problem: what to do, the command that helps, and any last resort. */
const REMEDIES = new Map(Object.entries({
  no_quorum: () => ["Bring back the nodes that it names, then check:", kvctl("health")],
  no_metadata_quorum: () => ["Bring back the voters that it names:", kvctl("cluster show")],
  centre_down: () => ["Check its power and its network, and follow it:", kvctl("status --watch")],
  rack_down: () => ["Check its power and its network, and follow it:", kvctl("status --watch")],
  link_cut: () => ["Repair the network between them, then check:", kvctl("health")],
  journal_blocked: () => ["Start the nodes that are down, or compare:", kvctl("history list")],
  corrupt: () => ["Check its log and its disk, then look for corruption:", kvctl("verify")],
  node_down: nodeDownRemedy,
  store_failed: () => ["Check its log and its disk, then look for corruption:", kvctl("verify")],
  recovering: () => ["It resyncs from the other replicas. Follow it:", kvctl("status --watch")],
  disk_full: () => ["Add disk space or nodes, or reclaim space:", kvctl("compact")],
  clock_wrong: () => ["Correct its clock, then check:", kvctl("status")],
  clocks_disagree: () => ["Correct the wrong clock, then check:", kvctl("health")],
  disk_stalled: () => ["Repair its disk or stop the node, then check:", kvctl("health")],
  diverged: () => ["Compare the replicas of a key from its log:", kvctl("why", ["KEY"])],
  not_admitted: (node) => ["See what adding it would change:", kvctl("layout plan add", node)],
  rebalance_stuck: () => ["See which moves are waiting:", kvctl("layout show")],
  under_replicated: () => ["Follow the placement of replicas:", kvctl("layout show --watch")],
  unused_node: () => ["Compare the layout with the replication factor:", kvctl("layout show")],
}));

export const overview = { path: "", title: "Overview", hasCharts: true, view };

function view() {
  const { cluster, history, rangeSeconds } = state;
  const chooseRange = (seconds) => {
    update({ rangeSeconds: seconds });
    refresh();
  };
  const shown = history ?? { points: [], step_ms: 1000, endMs: cluster.now_ms };
  return [
    verdict(cluster),
    h("div.section-head", null,
      h("h2", null, "Client requests", h("span.muted", null, ` · times in ${zone(shown.endMs)}`)),
      choice("Time range", RANGES, rangeSeconds, chooseRange)),
    missingNote(cluster.stats.silent),
    h("div.charts", null,
      charts(cluster.stats.total).map((it) => chart(it, shown, rangeSeconds * 1000))),
    partialRuns(shown.points, shown.nodes, shown.step_ms).length > 0 &&
      note("idle", `Shaded times cover fewer than ${plural(shown.nodes, "node")}.`),
    h("div.split", null,
      card("Nodes", h("a", { href: "#/nodes" }, "All details"),
        h("ul.strip", null, cluster.members.toSorted(byName).map(nodeTile))),
      card("Recent events", h("a", { href: "#/events" }, "All events"),
        eventList(latestEvents().slice(0, 6)))),
  ];
}

function verdict(cluster) {
  const { healthy, problems, moves, nodes_up: nodesUp } = cluster.health;
  const members = cluster.members.filter(isMember);
  const word = healthy ? "Healthy" : "Unhealthy";
  const known = healthy ? "good" : "bad";
  const tone = state.failure ? "unknown" : known;
  const summary = [
    `${nodesUp} of ${plural(members.length, "node")} up`,
    problems.length > 0 && plural(problems.length, "problem"),
    moves > 0 && `rebalancing, ${plural(moves, "replica")} to move`,
  ];
  const gauges = members.flatMap((member) => statsOf(member)?.gauges ?? []);
  const sum = (field) =>
    (gauges.length > 0 ? gauges.reduce((total, own) => total + own[field], 0) : null);
  const covered = gauges.length < members.length
    ? `on ${gauges.length} of ${members.length} nodes` : `on ${plural(members.length, "node")}`;
  const figure = (value, meaning) => [h("span", null, value), h("small.muted", null, meaning)];
  const backup = cluster.last_backup;
  return h("section.card.verdict", { class: tone },
    h("div.verdict-head", null,
      icon(tone),
      h("div", null,
        h("h1", null, state.failure ? `Last known: ${word.toLowerCase()}` : word),
        h("p.muted", null, summary.filter(Boolean).join(" · "))),
      facts([
        ["Replication", cluster.replication ?? UNKNOWN],
        ["Partitions", count(cluster.partitions || null)],
        ["Keys", figure(count(cluster.keys), "estimated")],
        ["Stored", figure(bytes(sum("store_bytes")),
          [`all copies ${covered}, without `, h("a", { href: "#/disk" }, "logs")])],
        ["Pending hints", figure(count(sum("hints")), covered)],
        ["Last backup", backup ? `${duration(backup.age_ms)} ago` : "none"],
      ])),
    safetyAnswers(cluster),
    h("ul.problems", null,
      problems.filter(({ kind }) => kind !== "behind").map(problem),
      [...otherWarnings(cluster), ...redisNotes(cluster)].map((it) =>
        h("li", { key: it }, icon("warn"), h("p", null, withCode(it))))));
}

function redisNotes({ node, redis_notes: notes = [] }) {
  return notes.map((note) => `Redis port of ${node}: ${note}`);
}

/** The warnings of `kvctl status` and `kvctl health` that do not repeat a problem. */
function otherWarnings({ warnings, health }) {
  const repeats = (warning) => health.problems.some(({ message }) =>
    warning.startsWith(message) || message.startsWith(warning));
  return [...new Set([...warnings, ...health.warnings])].filter((warning) => !repeats(warning));
}

function problem({ kind, node, message }) {
  const remedy = REMEDIES.get(kind)?.([node ?? "NODE"]) ?? ["See the details:", kvctl("status")];
  return h("li", { key: `${kind} ${node ?? message}` },
    icon("bad"),
    h("p", null, h("strong", null, withCode(message)), h("span.muted", null, remedy[0])),
    command(null, remedy[1]),
    remedy[2]);
}

/** Removal is offered only for a node that is known to be down, and while the voters can agree. */
function nodeDownRemedy([name]) {
  const voters = state.cluster.members.filter((member) => member.voter);
  const lost = voters.filter((member) => toneOf(member.state) === "bad");
  if (lost.length > 0 && 2 * lost.length >= voters.length) {
    return ["Restart it. Too few voters are up to change the cluster:", kvctl("cluster show")];
  }
  if (!["down", "left"].includes(memberNamed(name)?.state)) {
    return ["Check its process and its network, and follow its state:", kvctl("status --watch")];
  }
  return [
    "Restart it, and it catches up by itself. Then check:",
    kvctl("health --wait 10m"),
    h("details", null,
      h("summary", null, "If it is permanently lost"),
      h("p.muted", null, "Start a node with its name and an empty directory, which rebuilds it."),
      command("Or remove it, and lose the writes that only it has",
        kvctl("node remove --lost", [name]))),
  ];
}

function charts(traffic) {
  const total = throughput(traffic);
  const errors = traffic?.errors_per_second;
  const share = errors > 0 && total > 0 && percent(Math.min(errors / total, 1));
  const perSecond = { format: (it) => (it == null ? UNKNOWN : `${rate(it)}/s`) };
  return [
    {
      ...perSecond,
      title: "Throughput",
      current: rate(total),
      unit: "requests/s",
      series: [
        { field: "reads_per_second", name: "reads", class: "first" },
        { field: "writes_per_second", name: "writes", class: "second" },
      ],
      formatAxis: compact,
      least: 4,
    },
    {
      ...perSecond,
      title: "Errors",
      current: rate(errors),
      unit: share ? `errors/s · ${share} of requests` : "errors/s",
      series: [{ field: "errors_per_second", name: "errors", class: "errors" }],
      formatAxis: compact,
      least: 4,
    },
    {
      title: "Latency",
      current: micros(traffic?.latency?.p99_us),
      unit: ["p99 · ", h("a", { href: "#/latency" }, "Why?")],
      series: LATENCY_SERIES,
      format: micros,
      formatAxis: micros,
      least: 400,
    },
  ];
}

function nodeTile(member) {
  const traffic = statsOf(member)?.traffic;
  return h("li.tile", { key: member.id, class: toneOf(member.state), "data-node": member.name },
    h("div.tile-head", null, h("strong", null, member.name), stateBadge(member)),
    h("p.muted", null, `${member.dc} / ${member.rack}`),
    conditionBadges(member),
    facts([
      ["Requests/s", rate(throughput(traffic))],
      ["p99", micros(traffic?.latency?.p99_us)],
      ["Partitions", count(member.partitions)],
    ]));
}
