// Components that are shared by the console's pages.

import type { ComponentChildren as Children } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Loaded, type Long, session } from "./api";
import { type Command, commandLine } from "./command";
import { diff } from "./diff";
import { number, time } from "./format";
import { hrefWith, href, route } from "./route";

export type { Children };
export type Tone = "good" | "warn" | "bad" | "plain";

export function Page(p: { title: string; up?: [string, string]; actions?: Children; children: Children }) {
  useLayoutEffect(() => void (document.title = `${p.title} · ${session.labels.own.name || "Moldau"}`), [p.title]);
  return (
    <>
      <div class="heading">
        <div>
          {p.up && <a href={p.up[1]}>{p.up[0]}</a>}
          <h1 tabIndex={-1}>{p.title}</h1>
        </div>
        <div class="row">{p.actions}</div>
      </div>
      {p.children}
    </>
  );
}

/**
 * A tab bar. Each tab links to its lower-case name under `base`, except the first tab, which links to `base` itself.
 */
export function Tabs(p: { base: string[]; names: string[] }) {
  const current = route().path[p.base.length] ?? p.names[0].toLowerCase();
  return (
    <nav class="tabs" aria-label="Page sections">
      {p.names.map((name, i) => (
        <a
          href={href(i ? [...p.base, name.toLowerCase()] : p.base)}
          aria-current={current === name.toLowerCase() && "page"}
        >
          {name}
        </a>
      ))}
    </nav>
  );
}

export const Problem = ({ text }: { text?: string }) =>
  text ? (
    <p class="note bad problem" role="alert">
      {text}
    </p>
  ) : null;

export const Badge = (p: { tone: Tone; children: Children }) => <span class={`badge ${p.tone}`}>{p.children}</span>;

export const Link = (p: { to: string; name: string | number }) => (
  <a href={href([p.to, p.name])}>{p.name === "" ? '""' : p.name}</a>
);

/** Renders loaded data, a loading indicator or an error. An error affects only this part of the page. */
export function Show<T>({ of, children }: { of: Loaded<T>; children: (data: T) => Children }) {
  return (
    <>
      <Problem text={of.problem} />
      {of.notice && <p class="note plain problem">{of.notice}</p>}
      {of.data != null
        ? children(of.data)
        : !of.problem &&
          !of.notice && (
            <p class="muted" aria-busy="true">
              Loading…
            </p>
          )}
    </>
  );
}

export const Facts = ({ of }: { of: Record<string, Children> }) => (
  <dl class="facts">
    {Object.entries(of).map(([name, value]) => (
      <div>
        <dt>{name}</dt>
        <dd>{value}</dd>
      </div>
    ))}
  </dl>
);

/** Shows the equivalent moldau command, with a button that copies it. A `snippet` has no shell prompt. */
export function ShellCommand({ of, snippet }: { of: Command | string; snippet?: boolean }) {
  const code = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState("");
  const text = commandLine(of);
  const copy = () => {
    getSelection()!.selectAllChildren(code.current!);
    // execCommand is used because navigator.clipboard is unavailable over plain HTTP.
    if (document.execCommand("copy")) setCopied(text);
  };
  return (
    <div class={snippet ? "shell snippet" : "shell"}>
      <code ref={code}>{text}</code>
      <button type="button" class="quiet" onClick={copy}>
        {copied === text ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/**
 * A table column. A title that starts with ">" is right-aligned. If `sort` is set, the title is a link that sorts the
 * table by that key.
 */
export type Column<T> = [title: string, cell: (row: T) => Children, sort?: string];

const initialRows = 100;

/** Follows the first link of a clicked table row, unless the user is selecting text. */
function openRow(e: MouseEvent) {
  const target = e.target as Element;
  if (!target.closest("a, label") && getSelection()!.isCollapsed)
    target.closest("tr")?.querySelector<HTMLElement>("a:not(.button)")?.click();
}

export function Table<T>(p: {
  label: string;
  rows: T[];
  columns: Column<T>[];
  empty?: Children;
  class?: string;
  id?: (row: T) => string;
}) {
  const [shown, setShown] = useState(initialRows);
  if (!p.rows.length) return <p class="card empty">{p.empty ?? "None."}</p>;
  const sorted = route().query.sort ?? "name";
  const alignment = (title: string) => (title[0] === ">" ? "right" : undefined);
  return (
    <div class="card scroll" role="group" aria-label={p.label} tabIndex={0}>
      <table class={p.class}>
        <thead>
          <tr>
            {p.columns.map(([title, , sort]) => (
              <th
                scope="col"
                class={alignment(title)}
                aria-sort={sort !== sorted ? undefined : sort === "name" ? "ascending" : "descending"}
              >
                {sort ? <a href={hrefWith({ sort, page: "" })}>{title.replace(">", "")}</a> : title.replace(">", "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody onClick={openRow}>
          {p.rows.slice(0, shown).map((row) => (
            <tr key={p.id?.(row)}>
              {p.columns.map(([title, cell]) => (
                <td class={alignment(title)}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {p.rows.length > shown && (
        <button type="button" class="quiet more" onClick={() => setShown(2 * shown)}>
          Show more ({number(p.rows.length)} in total)
        </button>
      )}
    </div>
  );
}

/** Shows the lines that were added to a text or removed from it. */
export function Diff(p: { before: string; after: string; class?: string }) {
  const lines = useMemo(() => diff(p.before, p.after), [p.before, p.after]);
  return (
    <pre class={p.class}>
      {lines.map(([change, text]) =>
        change === "+" ? <ins>+ {text}</ins> : change === "-" ? <del>- {text}</del> : `  ${text}\n`,
      )}
    </pre>
  );
}

/** Shows a value next to a bar that represents `part` as a fraction of `whole`. */
export const Bar = (p: { part: number; whole: number; children: Children }) => (
  <>
    {p.children}
    <span class="bar">
      <span style={{ width: `${(100 * p.part) / (p.whole || 1)}%` }} />
    </span>
  </>
);

/** A search field that filters a list as the user types. */
export function Search({ label }: { label: string }) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => void (input.current!.value = route().query.q ?? ""), [route().query.q]);
  return (
    <input
      ref={input}
      type="search"
      class="search"
      aria-label={label}
      placeholder={label}
      onInput={(e) => location.replace(hrefWith({ q: e.currentTarget.value, page: "" }))}
    />
  );
}

/** Returns the rows whose text contains the term in the Search field, ignoring case. */
export function filterBySearch<T>(rows: T[], text: (row: T) => string): T[] {
  const term = (route().query.q ?? "").toLowerCase();
  return rows.filter((row) => text(row).toLowerCase().includes(term));
}

/** Lists skipped records by reason, if there are any. It is a warning for a day after the time `last`. */
export function Skips(props: { counts?: Record<string, Long>; last?: string | number; label?: string }) {
  const { counts = {}, last, label = "Skipped records" } = props;
  const parts = Object.entries(counts).flatMap(([reason, n]) => (Number(n) ? `${number(n)} ${reason}` : []));
  if (!parts.length) return null;
  return (
    <p class={`note ${last && Date.now() - +new Date(last) < 86_400_000 ? "warn" : "plain"}`}>
      <strong>{label}:</strong> {parts.join(", ")}.{last ? ` The last one was at ${time(last)}.` : ""}
    </p>
  );
}
