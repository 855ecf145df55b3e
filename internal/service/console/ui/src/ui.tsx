// The pieces that pages are made of.

import type { ComponentChildren as Children } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Loaded } from "./api";
import { type Command, line } from "./command";
import { number } from "./format";
import { here, href, route } from "./route";

export type { Children };
export type Tone = "good" | "warn" | "bad" | "plain";

export function Page(p: { title: string; up?: [string, string]; actions?: Children; children: Children }) {
  useLayoutEffect(() => void (document.title = `${p.title} · Moldau`), [p.title]);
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

/** Links to the parts of a page, each under its name in lower case; the first is the page itself. */
export function Tabs(p: { base: string[]; names: string[] }) {
  const current = route().path[p.base.length] ?? p.names[0].toLowerCase();
  return (
    <nav class="tabs" aria-label="Parts of this page">
      {p.names.map((name, i) => (
        <a href={href(i ? [...p.base, name.toLowerCase()] : p.base)} aria-current={current === name.toLowerCase() && "page"}>{name}</a>
      ))}
    </nav>
  );
}

export const Problem = ({ text }: { text?: string }) => (text ? <p class="note bad problem" role="alert">{text}</p> : null);

export const Badge = (p: { tone: Tone; children: Children }) => <span class={`badge ${p.tone}`}>{p.children}</span>;

export const Link = (p: { to: string; name: string | number }) => <a href={href([p.to, p.name])}>{p.name === "" ? '""' : p.name}</a>;

/** Shows what has been loaded, and what went wrong: one refusal leaves the rest of a page as it is. */
export function Show<T>({ of, children }: { of: Loaded<T>; children: (data: T) => Children }) {
  return (
    <>
      <Problem text={of.problem} />
      {of.data != null ? children(of.data) : !of.problem && <p class="muted" aria-busy="true">Loading…</p>}
    </>
  );
}

export const Facts = ({ of }: { of: Record<string, Children> }) => (
  <dl class="facts">
    {Object.entries(of).map(([name, value]) => (
      <div><dt>{name}</dt><dd>{value}</dd></div>
    ))}
  </dl>
);

/** A command to type, for whoever wants the same without a browser. */
export function Shell({ of }: { of: Command | string }) {
  const code = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState("");
  const text = line(of);
  const copy = () => {
    getSelection()!.selectAllChildren(code.current!);
    if (document.execCommand("copy")) setCopied(text); // navigator.clipboard is not there over plain HTTP.
  };
  return (
    <div class="shell">
      <code ref={code}>{text}</code>
      <button type="button" class="quiet" onClick={copy}>{copied === text ? "Copied" : "Copy"}</button>
    </div>
  );
}

/** A title that begins with ">" is of numbers, which stand right. With `sort` it links to that order. */
export type Column<T> = [title: string, cell: (row: T) => Children, sort?: string];

const rowsAtOnce = 100;

/** A click anywhere in a row follows its first link, unless it has selected text. */
function openRow(e: MouseEvent) {
  const target = e.target as Element;
  if (!target.closest("a") && getSelection()!.isCollapsed) target.closest("tr")?.querySelector<HTMLElement>("a:not(.button)")?.click();
}

export function Table<T>(p: { label: string; rows: T[]; columns: Column<T>[]; empty?: Children; class?: string; id?: (row: T) => string }) {
  const [shown, setShown] = useState(rowsAtOnce);
  if (!p.rows.length) return <p class="card empty">{p.empty ?? "None."}</p>;
  const sorted = route().query.sort ?? "name";
  const side = (title: string) => (title[0] === ">" ? "right" : undefined);
  return (
    <div class="card scroll" role="group" aria-label={p.label} tabIndex={0}>
      <table class={p.class}>
        <thead>
          <tr>
            {p.columns.map(([title, , sort]) => (
              <th scope="col" class={side(title)} aria-sort={sort !== sorted ? undefined : sort === "name" ? "ascending" : "descending"}>
                {sort ? <a href={here({ sort, page: "" })}>{title.replace(">", "")}</a> : title.replace(">", "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody onClick={openRow}>
          {p.rows.slice(0, shown).map((row) => (
            <tr key={p.id?.(row)}>{p.columns.map(([title, cell]) => <td class={side(title)}>{cell(row)}</td>)}</tr>
          ))}
        </tbody>
      </table>
      {p.rows.length > shown && <button type="button" class="quiet more" onClick={() => setShown(2 * shown)}>Show more of {number(p.rows.length)}</button>}
    </div>
  );
}

/** A number beside its share of the largest. */
export const Bar = (p: { part: number; whole: number; children: Children }) => (
  <>
    {p.children}
    <span class="bar"><span style={{ width: `${(100 * p.part) / (p.whole || 1)}%` }} /></span>
  </>
);

/** A field that narrows a list while one types. */
export function Search({ label }: { label: string }) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => void (input.current!.value = route().query.q ?? ""), [route().query.q]);
  return <input ref={input} type="search" class="search" aria-label={label} placeholder={label} onInput={(e) => location.replace(here({ q: e.currentTarget.value, page: "" }))} />;
}

/** The rows whose text has what Search holds. */
export function searched<T>(rows: T[], text: (row: T) => string): T[] {
  const wanted = (route().query.q ?? "").toLowerCase();
  return rows.filter((row) => text(row).toLowerCase().includes(wanted));
}
