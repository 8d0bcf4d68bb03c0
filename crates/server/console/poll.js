// Keeps the state current: one round of requests at a time, and none while the tab is hidden.

import { POLL_TIMEOUT_MS, getJson, hasToken, setToken } from "./api.js";
import { reset, state, update } from "./model.js";

const PAUSE_MS = 1000;

let timer = null;
let isPolling = false;
let isWantedAgain = false;

/** Polls now, and from then on. */
export async function refresh() {
  clearTimeout(timer);
  if (document.hidden || state.login?.isRequired) return;
  if (isPolling) {
    isWantedAgain = true;
    return;
  }
  isPolling = true;
  isWantedAgain = false;
  const { session } = state;
  const changes = await poll().catch((failure) => ({ failure }));
  isPolling = false;
  timer = setTimeout(refresh, isWantedAgain ? 0 : PAUSE_MS);
  if (session !== state.session) return;
  const needsLogin = ["unauthenticated", "protected"].includes(changes.failure?.kind);
  if (needsLogin) requireLogin(changes.failure);
  else update(changes);
}

async function poll() {
  const { page, rangeSeconds } = state;
  const get = (path, query) => getJson(path, query, { timeoutMs: POLL_TIMEOUT_MS });
  // Rights change, and so does the list of keyspaces that they cover.
  const isWhoCurrent = state.who?.monitor && !state.failure && !page.isAboutData;
  const who = isWhoCurrent ? state.who : await get("whoami");
  if (!who.monitor) return { who, cluster: null, failure: null, updatedAt: Date.now() };

  const [cluster, own] = await Promise.all([
    get("cluster", { history: page.hasCharts ? rangeSeconds : 0 }),
    page.source && get(page.source, Object.fromEntries(state.query)).then(
      (data) => ({ [page.source]: data }),
      (pageFailure) => page === state.page && { pageFailure },
    ),
  ]);
  const history = page.hasCharts ? historyOf(cluster) : state.history;
  return { who, cluster, history, failure: null, pageFailure: null, updatedAt: Date.now(), ...own };
}

/** The history of the client requests, as the charts take it. */
function historyOf({ stats, now_ms: endMs }) {
  const points = stats.history.map(({ age_ms: ageMs, nodes, traffic }) =>
    ({ ...traffic, ...traffic?.latency, nodes, at_ms: stats.at - ageMs }));
  return { points, step_ms: stats.step_ms || 1000, endMs };
}

function requireLogin(failure) {
  // A protected node may have no users yet, so the form alone would be no help.
  const error = hasToken() || failure.kind === "protected" ? failure.message : null;
  setToken(null);
  reset({ login: { isRequired: true, error } });
  document.getElementById("token")?.focus();
}
