// Requests to the serving node. URLs are relative, so that a proxy may add a path prefix.

/** Consoles behind one proxy share an origin, and must not see each other's tokens. */
const TOKEN = `kvorum-token:${location.pathname}`;
/** A node waits a second for its peers; much longer means that it hangs. */
export const POLL_TIMEOUT_MS = 4000;
/** Reading a key may take the node's whole request timeout. */
const READ_TIMEOUT_MS = 12000;

/** A failed request. `kind` is the server's, or `unreachable`. */
export class ApiError extends Error {
  constructor(kind, message) {
    super(message);
    this.kind = kind;
  }
}

let token = null;
try {
  token = sessionStorage.getItem(TOKEN);
} catch {
  // The browser blocks storage: a token lasts until the page is reloaded.
}

export function hasToken() {
  return token !== null;
}

/** Keeps a token for this tab, or forgets it if it is `null`. */
export function setToken(value) {
  token = value;
  try {
    if (value === null) sessionStorage.removeItem(TOKEN);
    else sessionStorage.setItem(TOKEN, value);
  } catch {
    // As above.
  }
}

export function getJson(path, query, { timeoutMs = READ_TIMEOUT_MS, bearer = token } = {}) {
  return request(path, query, timeoutMs, bearer, (response) => response.json());
}

export function getBlob(path, query) {
  return request(path, query, READ_TIMEOUT_MS, token, (response) => response.blob());
}

async function request(path, query, timeoutMs, bearer, read) {
  const search = String(new URLSearchParams(query ?? {}));
  let response;
  try {
    response = await fetch(`api/${path}${search && "?"}${search}`, {
      headers: bearer === null ? {} : { Authorization: `Bearer ${bearer}` },
      cache: "no-store",
      signal: AbortSignal.timeout(timeoutMs),
    });
    if (response.ok) return await read(response);
  } catch (error) {
    const reasons = {
      TimeoutError: `no response within ${timeoutMs / 1000} s`,
      SyntaxError: "the response is not JSON",
    };
    throw new ApiError("unreachable", reasons[error.name] ?? "the connection failed");
  }
  // Without the node's JSON, the response comes from a proxy.
  const { error } = (await response.json().catch(() => null)) ?? {};
  throw new ApiError(error?.kind ?? "unreachable", error?.message ?? `HTTP ${response.status}`);
}
