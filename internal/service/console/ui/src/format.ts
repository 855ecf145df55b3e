import type { Long } from "./api";

export const none = "–";

/** A whole number with commas, digit by digit. */
export const number = (n: Long | null | undefined) => (n == null ? none : String(n).replace(/\B(?=(\d{3})+$)/g, ","));

export const count = (n: Long, noun: string) => `${number(n)} ${noun}${Number(n) === 1 ? "" : "s"}`;

export const rate = (n: number | null | undefined) => (n == null ? none : `${Math.abs(n) < 10 ? +n.toFixed(1) : number(Math.round(n))}/s`);

export function bytes(n: Long | null | undefined): string {
  if (n == null) return none;
  const power = Math.floor(Math.log2(Math.max(1, +n)) / 10);
  return power ? `${(+n / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB` : `${n} B`;
}

export function duration(ms: Long | null | undefined): string {
  if (ms == null) return none;
  const [unit, size] = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 }).find(([, size]) => +ms >= size) ?? ["ms", 1];
  return `${+(+ms / size).toFixed(1)} ${unit}`;
}

/** Whether times are shown in UTC, or in the browser's zone. */
export let utc = localStorage.getItem("moldau.zone") === "utc";

export function switchZone() {
  utc = !utc;
  localStorage.setItem("moldau.zone", utc ? "utc" : "local");
}

/** A time with its zone, in a form that `instant` and the commands take back. */
export function time(at: string | number | null | undefined): string {
  const date = new Date(at ?? NaN);
  if (isNaN(+date)) return none;
  const eastMs = utc ? 0 : -60_000 * date.getTimezoneOffset();
  const zone = eastMs ? (eastMs < 0 ? "-" : "+") + new Date(Math.abs(eastMs)).toISOString().slice(11, 16) : "Z";
  return new Date(+date + eastMs).toISOString().replace("T", " ").replace("Z", zone);
}

/** Reads "10m" (ago) or a date and time, by default of the zone that is shown, as RFC 3339. Anything else stays as it is. */
export function instant(text: string): string {
  const ago = /^(\d+) ?([smhd])$/.exec(text);
  const date = /^(\d{4}-\d\d-\d\d)[ T]?([\d:.]*)(.*)$/.exec(text);
  let at = new Date(NaN);
  if (ago) at = new Date(Date.now() - +ago[1] * 1000 * { s: 1, m: 60, h: 3600, d: 86_400 }[ago[2]]!);
  if (date) at = new Date(`${date[1]}T${date[2] || "00:00"}${date[3] || (utc ? "Z" : "")}`);
  return isNaN(+at) ? text : at.toISOString();
}

/** Lays JSON out without parsing it: no number is rounded, no key moved, and it may be cut off anywhere. */
export function indent(json: string): string {
  let depth = 0;
  const newline = (by: number) => "\n" + "  ".repeat(Math.min(32, (depth = Math.max(0, depth + by))));
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    return token === "," ? "," + newline(0) : token === ":" ? ": " : token.trim();
  });
}

/** Base64 as lines of 16 bytes, in hexadecimal and as text. */
export function hexdump(base64: string): string {
  const rows = atob(base64).match(/[^]{1,16}/g) ?? [];
  const hex = (n: number, digits: number) => n.toString(16).padStart(digits, "0");
  const digits = (row: string) => [...row].map((c) => hex(c.charCodeAt(0), 2)).join(" ");
  return rows.map((row, i) => `${hex(16 * i, 6)}  ${digits(row).padEnd(47)}  ${row.replace(/[^ -~]/g, ".")}`).join("\n");
}

export const lines = (text = "") => text.split(/\r?\n/).filter((line) => line.trim());
