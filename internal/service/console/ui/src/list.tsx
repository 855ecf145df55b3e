import { useMemo, useRef } from "preact/hooks";
import { useLoad } from "./api";
import { number } from "./format";
import { type Query, here, route, url } from "./route";
import { type Children, type Column, Problem, Search, Show, Table } from "./ui";

interface Rows<T> {
  rows: T[];
  /** How many come before these, and how many there are in all. */
  first: number;
  total: number;
  problem?: string;
}

/** A list that the server searches, sorts and cuts into pages. Numbers change in place: rows keep their order. */
export function List<T>(p: { of: string; where?: Query; columns: Column<T>[]; id: (row: T) => string; empty: Children; children?: Children }) {
  const { q, sort, page = "1" } = route().query;
  const source = url(["api", "v1", p.of], { q, sort, page, ...p.where });
  const { data, problem } = useLoad<Rows<T>>(source);
  const places = useMemo(() => new Map<string, number>(), [source]);
  const shown = useRef<Rows<T> | undefined>(undefined); // It stays while the next one is loaded.
  if (data) {
    for (const id of data.rows.map(p.id)) places.set(id, places.get(id) ?? places.size);
    if (sort && sort !== "name") data.rows.sort((a, b) => places.get(p.id(a))! - places.get(p.id(b))!);
    shown.current = data;
  }
  return (
    <>
      <div class="row"><Search label={`Search ${p.of}`} />{p.children}</div>
      <Show of={{ data: shown.current, problem }}>
        {({ rows, first, total, problem }) => (
          <>
            <Problem text={problem} />
            <Table label={p.of} rows={rows} columns={p.columns} empty={q ? `No name has “${q}” in it.` : p.empty} />
            {total > rows.length && (
              <nav class="row" aria-label="Pages" aria-busy={!data}>
                <span class="muted grow">{number(first + 1)} to {number(first + rows.length)} of {number(total)}</span>
                {first > 0 && <a class="button" href={here({ page: +page - 1 })}>Previous</a>}
                {first + rows.length < total && <a class="button" href={here({ page: +page + 1 })}>Next</a>}
              </nav>
            )}
          </>
        )}
      </Show>
    </>
  );
}
