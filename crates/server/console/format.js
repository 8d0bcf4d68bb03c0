// Numbers, times and bytes as text. Unknown values become a dash, never a zero.

export const UNKNOWN = "–";

const known = (format) => (value) => (value == null ? UNKNOWN : format(value));
const digits = (value) => String(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));

/** Divides `value` by `step` until it fits one of `units`. */
function scaled(value, step, units) {
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit += 1) value /= step;
  return digits(value) + units[unit];
}

export const count = known((value) => Math.round(value).toLocaleString("en"));
export const rate = known((value) => (value >= 10 ? count(value) : `${Number(value.toFixed(1))}`));
export const compact = known((value) => scaled(value, 1000, ["", "k", "M", "G"]));
export const micros = known((value) => scaled(value, 1000, [" µs", " ms", " s"]));
export const bytes = known((value) =>
  scaled(Math.round(value), 1000, [" B", " kB", " MB", " GB", " TB"]));
/** A setting, without rounding: "20MiB". The unit is the largest that divides it. */
export const exactBytes = known((value) => {
  const units = {
    TiB: 2 ** 40, TB: 1e12, GiB: 2 ** 30, GB: 1e9, MiB: 2 ** 20, MB: 1e6, KiB: 1024, kB: 1000,
  };
  const found = Object.entries(units).find(([, size]) => value > 0 && value % size === 0);
  return found ? `${value / found[1]}${found[0]}` : `${value}B`;
});
export const percent = known((share) => `${Number((share * 100).toFixed(share < 0.1 ? 1 : 0))}%`);
export const clock = known((ms) => new Date(ms).toLocaleTimeString("en-GB"));
export const day = known((ms) =>
  new Date(ms).toLocaleDateString("en-GB", { day: "numeric", month: "short" }));
export const dateTime = known((ms) => `${new Date(ms).toLocaleString("sv")} ${zone(ms)}`);
export const zonedClock = known((ms) => `${clock(ms)} ${zone(ms)}`);

/** The browser's time zone at a time, such as "UTC+5:30". */
export function zone(ms) {
  const minutes = -new Date(ms).getTimezoneOffset();
  if (minutes === 0) return "UTC";
  const hours = `UTC${minutes > 0 ? "+" : "−"}${Math.floor(Math.abs(minutes) / 60)}`;
  return minutes % 60 === 0 ? hours : `${hours}:${Math.abs(minutes) % 60}`;
}

/** The time of day, with its date unless that is the date of `nowMs`. */
export function moment(ms, nowMs) {
  return day(ms) === day(nowMs) ? clock(ms) : `${day(ms)} ${clock(ms)}`;
}

export const duration = known((ms) => {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} d`;
});

/** A setting, without rounding: "2 h 30 min". */
export const exactDuration = known((ms) => {
  const parts = [];
  let rest = ms;
  for (const [unit, size] of Object.entries({ d: 864e5, h: 36e5, min: 6e4, s: 1000, ms: 1 })) {
    if (rest >= size) parts.push(`${Math.floor(rest / size)} ${unit}`);
    rest %= size;
  }
  return parts.join(" ") || "0 s";
});

/** A change with its sign. */
export function signed(change, format) {
  if (change === 0) return "0";
  return `${change > 0 ? "+" : "−"}${format(Math.abs(change))}`;
}

export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/** Such as "n1, n2 and n3". */
export function list(names) {
  return new Intl.ListFormat("en-GB").format(names);
}

export function fromHex(hex) {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

export function toHex(data, separator = "") {
  return Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(separator);
}

/** The bytes of a key or value of the API, which has `hex`, `text` or both. */
export function bytesOf({ hex, text }) {
  return hex == null ? new TextEncoder().encode(text) : fromHex(hex);
}

/** A name in the JSON of `kvctl`, which is UTF-8 or base64, as a key of the API; or `null`. */
export function decoded(name, encoding) {
  if (name === null) return null;
  if (encoding === "base64") {
    return { text: null, hex: toHex(Uint8Array.from(atob(name), (byte) => byte.charCodeAt(0))) };
  }
  // As on the node, control characters other than white space make a name binary.
  const isReadable = !/[^\P{Cc}\t\n\r]/u.test(name);
  return { text: isReadable ? name : null, hex: toHex(new TextEncoder().encode(name)) };
}

/** A key or a short value on one line. Characters that are invisible or reorder text are named. */
export function printable({ hex, text }) {
  if (text == null) return `0x${hex}`;
  return text.replace(/\p{C}/gu, (it) => `\\u{${it.codePointAt(0).toString(16)}}`) || '""';
}
