import { useLayoutEffect, useState } from "preact/hooks";

/** A 64-bit number: text where a double would round it. */
export type Long = number | string;

/** Who is logged in, as the server has put it into the page. */
export const session: { principal: string; password: boolean; oidc: boolean; readOnly: boolean; brokers: string } =
  JSON.parse(document.body.dataset.session!);

/** Calls the server. A refusal is thrown, with the server's words. */
export async function call(url: string, method = "GET", body?: unknown, signal?: AbortSignal): Promise<Response> {
  const headers = { "Content-Type": "application/json", "Confluent-Accept-Unknown-Properties": "true" };
  const response = await fetch(url, { method, signal, headers, body: JSON.stringify(body) }).catch(() => {
    throw new Error("The server does not answer. Is the node running?");
  });
  if (response.ok) return response;
  if (response.status === 401 && session.principal && !(await request<typeof session>("session")).principal) location.reload();
  const refusal = await response.json().catch(() => ({}));
  throw new Error(refusal.message ?? `${response.status} ${response.statusText}`, { cause: response.status });
}

export async function request<T>(url: string, method?: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  return parse(await (await call(url, method, body, signal)).text());
}

/** JSON.parse that rounds no whole number. */
export function parse(text: string) {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi, (token) => (/^-?\d{16,}$/.test(token) ? `"${token}"` : token)));
}

export interface Loaded<T> {
  data?: T;
  problem?: string;
}

const refreshMs = 3000;
const changes = new EventTarget();

/** Has all that is shown be loaded again. */
export const changed = () => changes.dispatchEvent(new Event("change"));

/** Calls back at each `changed`, until the function that it gives is called. */
export function onChange(callback: () => void): () => void {
  changes.addEventListener("change", callback);
  return () => changes.removeEventListener("change", callback);
}

/** Loads a URL, if there is one, and again every so often (0: never) while the tab is seen. What was loaded stays beside a later problem. */
export function useLoad<T>(url: string | undefined, everyMs = refreshMs): Loaded<T> {
  const [state, setState] = useState<Loaded<T> & { url?: string }>({});
  useLayoutEffect(() => {
    if (!url) return;
    let timer: number | undefined;
    let pending: AbortController | undefined;
    const stop = () => (clearTimeout(timer), pending?.abort());
    const later = () => (timer = setTimeout(() => (document.hidden ? later() : load()), everyMs));
    const load = async () => {
      stop();
      const { signal } = (pending = new AbortController());
      try {
        setState({ url, data: await request<T>(url, "GET", undefined, signal) });
      } catch (e) {
        if (signal.aborted) return;
        setState((old) => ({ url, data: old.url === url ? old.data : undefined, problem: (e as Error).message }));
        if ((e as Error).cause === 403) return; // Each try would be a line in the audit trail.
      }
      if (everyMs) later();
    };
    load();
    const forget = onChange(load);
    return () => (stop(), forget());
  }, [url]);
  return state.url === url ? state : {};
}
