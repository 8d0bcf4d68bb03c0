// The entry point: maps the address's fragment to a page, and draws it whenever the state changes.
//
// A page has a `path`, a `title` and a `view`. It may also have a `source` (an API path that is
// polled into the state under that name), `hasCharts`, `isAboutData` (it needs read rights
// instead of the right `monitor`), and `onRoute`, which is called when the address has changed.

import { bigKeys } from "./bigkeys.js";
import { clients } from "./clients.js";
import { disk } from "./disk.js";
import { h, patch } from "./dom.js";
import { events } from "./events.js";
import { frame } from "./frame.js";
import { hotKeys } from "./hotkeys.js";
import { key } from "./key.js";
import { keyspaces } from "./keyspaces.js";
import { latency } from "./latency.js";
import { loginForm } from "./login.js";
import { onUpdate, shownSince, state, update } from "./model.js";
import { nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { partitions } from "./partitions.js";
import { refresh } from "./poll.js";
import { ranges } from "./ranges.js";
import { dataAge, empty, note, withCode } from "./widgets.js";

const PAGES = [
  overview, nodes, partitions, keyspaces, ranges, latency, hotKeys, bigKeys, clients, disk, events,
  key,
];

/** Figures from an earlier visit of a page are dated until new ones arrive. */
const OLD_AFTER_MS = 10000;

function route() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  const page = PAGES.find((it) => it.path === path) ?? overview;
  const hasMoved = state.page !== null && state.page !== page;
  const login = state.login?.isRequired ? state.login : null;
  const cleared = { pageFailure: null, selectionFailure: null, lookup: null };
  update({ page, query: new URLSearchParams(query), login, ...cleared });
  page.onRoute?.();
  if (hasMoved) {
    document.querySelector("main").focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  refresh();
}

function draw() {
  const isUnhealthy = state.failure || state.cluster?.health.healthy === false;
  document.title = `${isUnhealthy ? "(!) " : ""}${state.page.title} · Kvorum`;
  patch(document.getElementById("app"), frame(PAGES, state.login ? loginForm() : content()));
}

function content() {
  const { page, who } = state;
  if (who && !who.monitor && !page.isAboutData) {
    return empty(`The user ${who.user} may not monitor the cluster`,
      "This page needs the right monitor. You can still ",
      h("a", { href: "#/key" }, "look up keys"), " that you may read.");
  }
  const failed = pageNote();
  if (state.failure?.kind === "tls_required") {
    return empty("This cluster requires TLS", "Open the console at an https:// address.");
  }
  if (!who || (page.source && !state[page.source])) {
    return failed ?? empty(state.failure ? "No data" : "Loading…");
  }
  try {
    return h("div.page", { key: page.path, "data-page": page.path }, failed, page.view());
  } catch (error) {
    // The navigation and the other pages keep working.
    reportError(error);
    return empty("This page cannot be shown", `${error}. If the node was upgraded, reload.`);
  }
}

/** Says why the page is not current, or not what its address asks for. */
function pageNote() {
  const { failure, pageFailure, selectionFailure } = state;
  if (pageFailure) {
    return note("bad", `Cannot refresh this page: ${pageFailure.message}. `, dataAge());
  }
  if (selectionFailure) {
    return note("warn", "Showing everything, because ", withCode(selectionFailure.message), ".");
  }
  const isOld = !failure && Date.now() - shownSince() > OLD_AFTER_MS;
  return isOld ? note("idle", dataAge(), "Refreshing.") : null;
}

onUpdate(draw);
addEventListener("hashchange", route);
addEventListener("resize", draw);
document.addEventListener("visibilitychange", refresh);
// The age of stale data keeps counting while a request hangs.
setInterval(() => state.failure && !document.hidden && draw(), 1000);
route();
