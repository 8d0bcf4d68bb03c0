// What the console knows, and what member states mean. Pages read `state`, and call `update`.

const MEMBER_TONES = new Map([
  ["up", "good"],
  ["joining", "busy"],
  ["leaving", "busy"],
  ["suspect", "warn"],
  ["unreachable", "bad"],
  ["down", "bad"],
  ["left", "idle"],
  ["removed", "idle"],
]);

/** Everything that belongs to one login. */
const noData = () => ({
  /** Replaced on login and logout, so that responses to earlier requests can be ignored. */
  session: Symbol("session"),
  who: null,
  cluster: null,
  history: null,
  partitions: null,
  latency: null,
  hotkeys: null,
  bigkeys: null,
  clients: null,
  disk: null,
  ranges: null,
  /** When `cluster`, `history` and each page's source arrived, on the browser's clock. */
  arrivals: {},
  /** Why the page shows everything, instead of the selection in its address. */
  selectionFailure: null,
  /** Why the last poll failed, and why the current page's own request did. */
  failure: null,
  pageFailure: null,
  /** `null`, or the state of the login form. */
  login: null,
  /** The key and the prefix listing that were asked for. */
  lookup: null,
  listing: null,
});

export const state = {
  ...noData(),
  page: null,
  query: new URLSearchParams(),
  rangeSeconds: Number(history.state?.rangeSeconds) || 120,
};

let listener = () => {};

export function onUpdate(callback) {
  listener = callback;
}

/** Changes the state, and redraws. */
export function update(changes) {
  Object.assign(state, changes);
  // The entry in the browser's history survives a reload.
  const { rangeSeconds } = state;
  if (history.state?.rangeSeconds !== rangeSeconds) history.replaceState({ rangeSeconds }, "");
  listener();
}

/** Forgets all data, as on logout. */
export function reset(changes) {
  update({ ...noData(), ...changes });
}

/** When the oldest figures on the current page arrived; `undefined` if it has none. */
export function shownSince() {
  const { page, arrivals } = state;
  // A key is not polled, and carries the time of its read.
  if (page.isAboutData) return undefined;
  return arrivals[page.source ?? (page.hasCharts ? "history" : "cluster")];
}

/** The health problems of one kind. */
export function problemsOf(kind) {
  return state.cluster.health.problems.filter((problem) => problem.kind === kind);
}

/** Whether a node still belongs to the cluster. One that was only stopped keeps its partitions. */
export function isMember({ state: memberState, partitions }) {
  return memberState !== "removed" && !(memberState === "left" && partitions === 0);
}

export function servingMember() {
  return memberNamed(state.cluster?.node);
}

export function memberNamed(name) {
  return state.cluster?.members.find((member) => member.name === name);
}

/** A member's statistics; `undefined` if it has joined since they were gathered. */
export function statsOf(member) {
  return state.cluster?.stats.nodes.find((node) => node.id === member?.id);
}

/** Whether a member runs a version without statistics. */
export function isOlder(member) {
  return statsOf(member)?.answer === "older_version";
}

/** The tone of a state; `unknown` for those that a later version added. */
export function toneOf(memberState) {
  return MEMBER_TONES.get(memberState) ?? "unknown";
}

/** A member's conditions besides its state, as `[tone, text]`. */
export function conditionsOf(member) {
  const { recovering } = member;
  const isSilent = statsOf(member)?.answer !== "answered" && !isOlder(member);
  const isExpected = ["good", "busy"].includes(toneOf(member.state));
  return [
    member.store_failed && ["bad", "store failed"],
    member.disk_low && ["bad", "disk almost full"],
    member.clock_wrong && ["bad", "clock wrong"],
    member.verification?.diverged_keys > 0 && ["warn", "diverged"],
    problemsOf("behind").some(({ node }) => node === member.name) && ["warn", "catching up"],
    member.state === "left" && isMember(member) && ["bad", "stopped, with replicas"],
    recovering && ["warn", `recovering ${recovering.done}/${recovering.total}`],
    isOlder(member) && ["idle", "older version"],
    isSilent && isExpected && ["warn", "no response"],
  ].filter(Boolean);
}

export function byName(a, b) {
  return a.name.localeCompare(b.name, "en", { numeric: true });
}

/** Reads and writes per second; `null` if the traffic is not known. */
export function throughput(traffic) {
  return traffic ? traffic.reads_per_second + traffic.writes_per_second : null;
}

/** The address of the key page for a key of the API. */
export function keyLink(keyspace, { text, hex }) {
  // An input field drops line breaks.
  const key = text == null || /\p{C}/u.test(text) ? { key_hex: hex } : { key: text };
  return `#/key?${new URLSearchParams({ keyspace, ...key })}`;
}
