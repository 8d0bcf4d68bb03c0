// The members, by data centre and rack.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, duration, micros, percent, plural, rate } from "./format.js";
import { byName, isMember, state, statsOf, throughput, toneOf } from "./model.js";
import { kvctl } from "./shell.js";
import { command, conditionBadges, facts, heading, meter, stateBadge } from "./widgets.js";

export const nodes = { path: "nodes", title: "Nodes", view };

function view() {
  const { members, node } = state.cluster;
  const centres = groups(members, "dc");
  return [
    heading("Nodes",
      `${plural(members.filter(isMember).length, "node")} in ` +
      `${plural(centres.length, "data centre")}, as ${node} sees them`),
    centres.map(centre),
  ];
}

/** Groups members by a field, into `{ name, members }`. */
function groups(members, field) {
  const names = [...new Set(members.map((member) => member[field]))];
  return names
    .map((name) => ({ name, members: members.filter((it) => it[field] === name).sort(byName) }))
    .sort(byName);
}

function centre({ name, members }) {
  const up = members.filter((it) => ["good", "busy"].includes(toneOf(it.state))).length;
  return h("section.centre", { key: name },
    h("div.section-head", null,
      h("h2", null, h("span.muted", null, "Data centre "), name),
      h("span.muted", null, `${up} of ${members.filter(isMember).length} running`)),
    h("div.racks", null, groups(members, "rack").map((rack) =>
      h("section.rack", { key: rack.name, class: `holds-${Math.min(rack.members.length, 3)}` },
        h("h3", null, h("span.muted", null, "Rack "), rack.name),
        h("div", null, rack.members.map(nodeCard))))));
}

function nodeCard(member) {
  const { load, verification } = member;
  const { version, traffic, activity, gauges } = statsOf(member) ?? {};
  const share = (permille) => meter(permille == null ? null : permille / 1000);
  const about = [
    member.client,
    version && `version ${version}`,
    member.voter && "voter",
    `weight ${member.weight}`,
  ];
  const isLost = toneOf(member.state) === "bad" || member.state === "left" && isMember(member);
  return h("article.card.node", {
    key: member.id,
    class: toneOf(member.state),
    "data-node": member.name,
  },
    h("div.tile-head", null, h("h4", null, member.name), stateBadge(member)),
    h("p.muted", null, about.filter(Boolean).join(" · ")),
    conditionBadges(member),
    facts([
      ["Requests/s", rate(throughput(traffic))],
      ["Errors/s", rate(traffic?.errors_per_second)],
      ["p99", micros(traffic?.latency?.p99_us)],
      ["Partitions", count(member.partitions)],
      ["Leads", count(gauges?.leads)],
      [isLost ? "Stored, last known" : "Stored", bytes(member.bytes)],
      ["Hints held", count(gauges?.hints)],
      ["CPU", percent(activity?.cpu_cores)],
      ["Memory", share(load?.memory_permille)],
      ["Disk", share(load?.disk_permille)],
      ["Due to verify", count(verification?.due)],
      ["Oldest unverified", verification?.oldest_partition == null ? UNKNOWN
        : `partition ${verification.oldest_partition}`],
      ["Unverified for", duration(verification?.oldest_age_ms)],
      ["Connections", count(gauges?.connections)],
      isLost ? ["Last heard", ago(member.heartbeat_age_ms)]
        : ["Uptime", duration(gauges?.uptime_ms)],
      ["Console", !isLost && /^https?:\/\//.test(member.console)
        ? h("a", { href: member.console, "aria-label": `Open the console of ${member.name}` },
          "Open")
        : UNKNOWN],
    ]),
    h("details", null,
      h("summary", null, "Commands"),
      h("div.commands", null, commands(member, isLost).map((it) => command(...it)))));
}

function ago(ms) {
  return ms == null ? UNKNOWN : `${duration(ms)} ago`;
}

function commands({ name, dc, partitions, weight, state: memberState }, isLost) {
  if (isLost) {
    return [
      ["Restart it, and wait until it has caught up", kvctl("health --wait 10m")],
      ["Replace it with NEW, if it is lost", kvctl("node replace --lost", [name, "NEW"])],
      ["Remove it, if it is permanently lost", kvctl("node remove --lost", [name])],
    ];
  }
  if (partitions === 0 && memberState !== "joining") {
    return [["Add it to the layout", kvctl("node add --wait", [name])]];
  }
  const share =
    ["Change its share of the data", kvctl(`node set --weight ${Number(weight) + 1}`, [name])];
  // A decommission is refused unless other nodes of its data centre can take its replicas.
  const local = state.cluster.members.filter((it) => it.dc === dc && it.partitions > 0);
  if (local.every((it) => it.partitions === state.cluster.partitions)) return [share];
  return [
    share,
    ["Preview a decommission", kvctl("layout plan leave", [name])],
    ["Decommission it", kvctl("node leave --wait", [name])],
  ];
}
