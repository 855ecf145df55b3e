import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { reloadData } from "../api";
import { Field } from "../form";
import { number } from "../format";
import { type Execution, type Failure, type Result, execute, maxRows } from "../statements";
import { type Column, Page, Problem, Table } from "../ui";
import { Catalog } from "./catalog";
import { FindingsFor } from "./doctor";
import { Queries } from "./queries";

// The text and the settings survive a visit to another page. They are not stored, because they may contain secrets.
let draft = "SHOW STREAMS;";
let settings: object | undefined;
/** The text that was last run or generated. A query from the catalog replaces it, but is added to other text. */
let disposable = draft;

export function SQL() {
  const form = useRef<HTMLFormElement>(null);
  const [execution, running, run, stop] = useExecution();
  const [initialText] = useState(draft);
  const editor = () => form.current!.querySelector("textarea")!;
  useLayoutEffect(() => selectWord(editor(), execution.failure), [execution.failure]);
  const submit = (e: Event) => {
    e.preventDefault();
    disposable = editor().value;
    run(disposable);
  };
  const insertName = (text: string) => {
    editor().focus();
    // Unlike an assignment, this command can be undone.
    document.execCommand("insertText", false, text);
  };
  const insertStatement = (statement: string) => {
    const { value } = editor();
    const replaces = value === disposable || !value.trim();
    editor().setSelectionRange(replaces ? 0 : value.length, value.length);
    insertName(replaces ? statement : `\n${statement}`);
    if (replaces) disposable = statement;
  };
  return (
    <Page title="SQL">
      <div class="workbench">
        <section>
          <form
            ref={form}
            class="fields"
            onSubmit={submit}
            onInput={() => (draft = editor().value)}
            onKeyDown={(e) => e.key === "Enter" && (e.ctrlKey || e.metaKey) && submit(e)}
          >
            <Field label="Statements" name="sql" rows={6} value={initialText} required />
            <div class="row">
              <button class="primary">Run</button>
              <button type="button" disabled={!running} onClick={stop}>
                Stop
              </button>
              <span class="muted" role="status">
                {running ? "Running…" : "Ctrl+Enter runs the statements."}
              </span>
            </div>
          </form>
          {execution.results.map((result, i, all) => (
            <ResultView result={result} label={`Result ${i + 1}`} live={running && i === all.length - 1} />
          ))}
          <Problem text={execution.failure && describe(execution.failure)} />
        </section>
        <Catalog editor={{ insertName, insertStatement }} />
      </div>
      <Queries />
      <FindingsFor command="moldau sql " />
    </Page>
  );
}

/** Runs one request at a time. The component renders at most once per animation frame. */
function useExecution(): [Execution, running: boolean, run: (sql: string) => void, stop: () => void] {
  const [[execution, running], setState] = useState<[Execution, boolean]>([{ results: [] }, false]);
  const current = useRef<AbortController | null>(null);
  const stop = () => current.current?.abort();
  useLayoutEffect(() => stop, []);
  const run = async (sql: string) => {
    stop();
    const request = (current.current = new AbortController());
    const started: Execution = { results: [], session: settings };
    let frame = 0;
    const publish = (running: boolean) => {
      cancelAnimationFrame(frame);
      frame = 0;
      if (current.current !== request) return;
      settings = started.session;
      setState([started, running]);
    };
    publish(true);
    await execute(sql, started, request.signal, () => (frame ||= requestAnimationFrame(() => publish(true))));
    publish(false);
    // Only a statement with a message can have changed the catalog, which is slow to load on a large cluster.
    if (started.results.some((result) => result.message)) reloadData();
  };
  return [execution, running, run, stop];
}

const describe = (f: Failure) =>
  (f.line ? `Line ${f.line}, column ${f.column}: ` : "") + f.message + (f.hint ? `\nHint: ${f.hint}` : "");

/** Selects the word at which an error points. */
function selectWord(editor: HTMLTextAreaElement, failure?: Failure) {
  if (!failure?.line || !failure.column) return;
  const lines = editor.value.split("\n").slice(0, failure.line);
  const lastLine = [...lines.pop()!].slice(0, failure.column - 1).join("");
  const start = [...lines, lastLine].join("\n").length;
  editor.focus();
  editor.setSelectionRange(start, start + /^\w+|^.?/.exec(editor.value.slice(start))![0].length);
}

function ResultView({ result, label, live }: { result: Result; label: string; live: boolean }) {
  const newestFirst = result.push && !result.table;
  const rows = newestFirst ? [...result.rows.values()].reverse() : [...result.rows.values()];
  const columns = result.columns?.map(
    ({ name, type }, i): Column<(string | null)[]> => [
      /^(INTEGER|BIGINT|DOUBLE|DECIMAL)/.test(type) ? `>${name}` : name,
      (row) => row[i] ?? <span class="muted">NULL</span>,
    ],
  );
  return (
    <section>
      {result.warnings.map((warning) => (
        <p class="note warn problem">{warning}</p>
      ))}
      {columns && <Table label={label} rows={rows} columns={columns} empty={live ? "Waiting for rows…" : "No rows."} />}
      {result.received > 0 && (
        <p class="muted">
          {result.table ? "Changes" : "Rows"} received: {number(result.received)}.
          {newestFirst && " The newest row comes first."}
          {result.truncated && ` Only the ${result.push ? "latest" : "first"} ${number(maxRows)} rows are shown.`}
        </p>
      )}
      {result.message && <pre class="note plain problem">{result.message}</pre>}
    </section>
  );
}
