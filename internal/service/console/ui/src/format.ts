import type { Long } from "./api";

export const none = "–";

/** Formats an integer with thousands separators. It works on the digits, so 64-bit values are not rounded. */
export const number = (n: Long | null | undefined) => (n == null ? none : String(n).replace(/\B(?=(\d{3})+$)/g, ","));

export const count = (n: Long, noun: string) => `${number(n)} ${noun}${Number(n) === 1 ? "" : "s"}`;

export const rate = (n: number | null | undefined) =>
  n == null ? none : `${Math.abs(n) < 10 ? +n.toFixed(1) : number(Math.round(n))}/s`;

export function bytes(n: Long | null | undefined): string {
  if (n == null) return none;
  const power = Math.floor(Math.log2(Math.max(1, +n)) / 10);
  return power ? `${(+n / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB` : `${n} B`;
}

export function duration(ms: Long | null | undefined): string {
  if (ms == null) return none;
  const [unit, size] = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 }).find(
    ([, size]) => +ms >= size,
  ) ?? ["ms", 1];
  return `${+(+ms / size).toFixed(1)} ${unit}`;
}

/** True if times are shown in UTC, and false if they are shown in the browser's time zone. */
export let utc = localStorage.getItem("moldau.zone") === "utc";

export function toggleTimeZone() {
  utc = !utc;
  localStorage.setItem("moldau.zone", utc ? "utc" : "local");
}

/** Formats a time with its UTC offset, in a format that `parseTime` and the moldau commands accept. */
export function time(at: string | number | null | undefined): string {
  const date = new Date(at ?? NaN);
  if (isNaN(+date)) return none;
  const offsetMs = utc ? 0 : -60_000 * date.getTimezoneOffset();
  const zone = offsetMs ? (offsetMs < 0 ? "-" : "+") + new Date(Math.abs(offsetMs)).toISOString().slice(11, 16) : "Z";
  return new Date(+date + offsetMs).toISOString().replace("T", " ").replace("Z", zone);
}

/**
 * Converts a relative time such as "10m" (ten minutes ago) or a date and time to RFC 3339. A time without an offset is
 * in the displayed time zone. Any other input is returned unchanged.
 */
export function parseTime(text: string): string {
  const ago = /^(\d+) ?([smhd])$/.exec(text);
  const date = /^(\d{4}-\d\d-\d\d)[ T]?([\d:.]*)(.*)$/.exec(text);
  let at = new Date(NaN);
  if (ago) at = new Date(Date.now() - +ago[1] * 1000 * { s: 1, m: 60, h: 3600, d: 86_400 }[ago[2]]!);
  if (date) at = new Date(`${date[1]}T${date[2] || "00:00"}${date[3] || (utc ? "Z" : "")}`);
  return isNaN(+at) ? text : at.toISOString();
}

/**
 * Pretty-prints JSON without parsing it, so numbers are not rounded, keys keep their order, and truncated input is
 * accepted.
 */
export function indent(json: string): string {
  let depth = 0;
  const newline = (by: number) => {
    depth = Math.max(0, depth + by);
    return "\n" + "  ".repeat(Math.min(32, depth));
  };
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    return token === "," ? "," + newline(0) : token === ":" ? ": " : token.trim();
  });
}

/** Formats Base64 data as a hex dump with 16 bytes per line. */
export function hexdump(base64: string): string {
  const rows = atob(base64).match(/[^]{1,16}/g) ?? [];
  const hex = (n: number, digits: number) => n.toString(16).padStart(digits, "0");
  const digits = (row: string) => [...row].map((c) => hex(c.charCodeAt(0), 2)).join(" ");
  return rows
    .map((row, i) => `${hex(16 * i, 6)}  ${digits(row).padEnd(47)}  ${row.replace(/[^ -~]/g, ".")}`)
    .join("\n");
}

export const lines = (text = "") => text.split(/\r?\n/).filter((line) => line.trim());
