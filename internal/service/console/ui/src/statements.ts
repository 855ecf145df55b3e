// A client for POST /statements of the SQL service. The Go package internal/sql/restapi/wire describes its JSON.

import { type Loaded, call, parse, split } from "./api";

/** The result of one statement. */
export interface Result {
  columns?: { name: string; type: string }[];
  push?: boolean;
  table?: boolean;
  warnings: string[];
  /** At most `maxRows` rows, by their key in a table or else by their number. A cell is null for NULL. */
  rows: Map<string | number, (string | null)[]>;
  /** Counts all rows that have arrived. */
  received: number;
  truncated?: boolean;
  message?: string;
}

export interface Failure {
  message: string;
  hint?: string;
  line?: number;
  column?: number;
}

/** The state of a request. `session` has the results of SET and DEFINE, which the next request must send again. */
export interface Execution {
  results: Result[];
  session?: object;
  failure?: Failure;
  /** Keeps more than `maxRows` rows. It is for lists such as SHOW TOPICS. */
  keepsAllRows?: boolean;
}

export const maxRows = 1000;

/** Returns the cells of a row as text. Where the browser allows it, numbers keep all their digits. */
function cellsOf(line: string): (string | null)[] {
  const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
  const keepDigits = (_: string, value: unknown, context?: { source: string }) =>
    typeof value === "number" ? rawJSON!(context!.source) : value;
  const row: unknown[] = (rawJSON ? JSON.parse(line, keepDigits) : parse(line)).row;
  return row.map((cell) => (cell === null || typeof cell === "string" ? cell : JSON.stringify(cell)));
}

/** Applies a row. If there are too many, a push query keeps the latest ones, and any other query the first ones. */
function addRow(result: Result, event: { key?: string; deleted?: boolean }, line: string, limit: number) {
  const { rows } = result;
  const key = result.table ? (event.key ?? "") : result.received;
  result.received++;
  if (event.deleted) rows.delete(key);
  else rows.set(key, cellsOf(line));
  if (rows.size > limit) {
    rows.delete(result.push ? rows.keys().next().value! : key);
    result.truncated = true;
  }
}

/** Runs statements until they end or `signal` aborts them. It updates `execution`, and then calls `onChange`. */
export async function execute(sql: string, execution: Execution, signal: AbortSignal, onChange?: () => void) {
  try {
    const response = await call("sql/statements", "POST", { sql, ...execution.session }, signal);
    for await (const line of split(response, "\n")) {
      const event = JSON.parse(line);
      if (event.header) execution.results.push({ warnings: [], ...event.header, rows: new Map(), received: 0 });
      const result = execution.results.at(-1)!;
      if (event.row) addRow(result, event, line, execution.keepsAllRows ? Infinity : maxRows);
      if (event.warning) result.warnings.push(event.warning);
      if (event.end) result.message = event.end.message;
      execution.session = event.end?.session ?? execution.session;
      execution.failure ??= event.error;
      onChange?.();
    }
  } catch (e) {
    const { message, body } = e as Error & { body?: Failure };
    if (!signal.aborted) execution.failure = { message, ...body };
  }
}

/** Returns the rows of a statement such as SHOW QUERIES, as objects whose keys are the column names. */
export async function fetchRows(sql: string, signal: AbortSignal): Promise<Record<string, string>[]> {
  const execution: Execution = { results: [], keepsAllRows: true };
  await execute(sql, execution, signal);
  signal.throwIfAborted();
  if (execution.failure) throw new Error(execution.failure.message);
  const [{ columns, rows }] = execution.results;
  return [...rows.values()].map((row) => Object.fromEntries(columns!.map(({ name }, i) => [name, row[i] ?? ""])));
}

/** Replaces the error of a console that does not serve the path of the SQL service. */
export const withServiceNotice = <T>(loaded: Loaded<T>): Loaded<T> =>
  loaded.problem?.startsWith("404")
    ? { notice: "This console has no SQL service. Open the console of a broker, or use the command line." }
    : loaded;

/** A test compares this list with the grammar. */
const reservedWords = `ALL AND AS BETWEEN BY CASE CAST CREATE DISTINCT ELSE END EXISTS FALSE FROM FULL GROUP HAVING IN
  INNER INSERT INTO IS JOIN LEFT LIKE LIMIT NOT NULL ON OR OUTER RIGHT SELECT THEN TRUE VALUES WHEN WHERE WINDOW WITH
  WITHIN`.split(/\s+/);

/** Adds backquotes to a name if SQL would otherwise change its case or reject it. */
export const quoteName = (name: string) =>
  /^[A-Z][A-Z\d_]*$/.test(name) && !reservedWords.includes(name) ? name : `\`${name.replaceAll("`", "``")}\``;
