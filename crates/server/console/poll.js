// Keeps the state current: one round of requests at a time, and none while the tab is hidden.

import { POLL_TIMEOUT_MS, getJson, hasToken, setToken } from "./api.js";
import { isMember, reset, state, update } from "./model.js";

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
  if (needsLogin) return requireLogin(changes.failure);
  const isFirst = !state.who && changes.who;
  // Any page may hold names or values of a keyspace that the user may no longer read.
  const isRevoked = (name) => !changes.who.readable.includes(name);
  if (changes.who && state.who?.readable.some(isRevoked)) reset(changes);
  else update(changes);
  if (isFirst && !changes.who.monitor && state.page.path === "") location.replace("#/key");
}

async function poll() {
  const { page, rangeSeconds } = state;
  const get = (path, query) => getJson(path, query, { timeoutMs: POLL_TIMEOUT_MS });
  // Rights change, and so does the list of keyspaces that they cover.
  const who = await get("whoami");
  if (!who.monitor) return { who, cluster: null, failure: null };

  const [cluster, own] = await Promise.all([
    get("cluster", { history: page.hasCharts ? rangeSeconds : 0 }),
    page.source && pollSource(page, get).catch((pageFailure) =>
      page === state.page && { pageFailure }),
  ]);
  const history = page.hasCharts ? historyOf(cluster) : state.history;
  const arrivals = { ...state.arrivals, cluster: Date.now() };
  if (page.hasCharts) arrivals.history = Date.now();
  if (own?.[page.source]) arrivals[page.source] = Date.now();
  return { who, cluster, history, arrivals, failure: null, pageFailure: null, ...own };
}

/** The address may select a keyspace or a node that no longer exists. */
async function pollSource({ source }, get) {
  const selection = Object.fromEntries(state.query);
  try {
    return { [source]: await get(source, selection), selectionFailure: null };
  } catch (error) {
    if (error.kind !== "invalid" || Object.keys(selection).length === 0) throw error;
    return { [source]: await get(source), selectionFailure: error };
  }
}

/** The history of the client requests, as the charts take it. */
function historyOf({ stats, members, now_ms: endMs }) {
  const points = stats.history.map(({ age_ms: ageMs, nodes, traffic }) =>
    ({ ...traffic, ...traffic?.latency, nodes, at_ms: stats.at - ageMs }));
  return { points, step_ms: stats.step_ms || 1000, endMs, nodes: members.filter(isMember).length };
}

function requireLogin(failure) {
  // A protected node may have no users yet, so the form alone would be no help.
  const error = hasToken() || failure.kind === "protected" ? failure.message : null;
  setToken(null);
  reset({ login: { isRequired: true, error } });
  document.getElementById("token")?.focus();
}
