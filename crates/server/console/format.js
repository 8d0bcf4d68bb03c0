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
export const percent = known((share) => `${Number((share * 100).toFixed(share < 0.1 ? 1 : 0))}%`);
export const clock = known((ms) => new Date(ms).toLocaleTimeString("en-GB"));
export const dateTime = known((ms) => new Date(ms).toLocaleString("sv"));

export const duration = known((ms) => {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} d`;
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
