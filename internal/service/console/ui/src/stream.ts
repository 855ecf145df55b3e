import { useLayoutEffect, useState } from "preact/hooks";
import { call, parse } from "./api";
import type { KafkaRecord } from "./record";

/** How far a read of records has come. */
export interface Reading {
  /** The last ones that came, and how many came in all. */
  records: KafkaRecord[];
  matched: number;
  scanned?: number;
  remaining?: number;
  /** Where to go on. */
  cursor?: string;
  /** It has reached the end of the topic. */
  end?: boolean;
  running: boolean;
  problem?: string;
}

/** Calls back with each server-sent event. Unlike with EventSource, a refusal is thrown with its words. */
async function listen(url: string, signal: AbortSignal, on: (event: string, data: string, id?: string) => void) {
  const reader = (await call(url, "GET", undefined, signal)).body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", piece; !(piece = await reader.read()).done; ) {
    const blocks = (rest + piece.value).split("\n\n");
    rest = blocks.pop()!;
    for (const block of blocks) {
      const { event = "message", data, id } = Object.fromEntries(block.split("\n").map((line) => line.split(/: ?(.*)/s)));
      if (data) on(event, data, id);
    }
  }
}

/**
 * Reads records while they come, and keeps the last few; it draws once a frame at most. A live read goes on
 * where its connection broke, and gives that up while the tab is hidden: a browser has six for all its tabs.
 */
export function useReading(source: (cursor?: string) => string, keep: number, live: boolean, again: unknown): [Reading, stop: () => void] {
  const [state, setState] = useState<[Reading, () => void]>([{ records: [], matched: 0, running: true }, () => {}]);
  useLayoutEffect(() => {
    const now: Reading = { records: [], matched: 0, running: true };
    let connection: AbortController | undefined;
    let frame = 0;
    let retry = 0;
    let whole = false;
    const show = () => setState([{ ...now, records: [...now.records] }, stop]);
    const draw = () => (frame ||= requestAnimationFrame(() => ((frame = 0), show())));
    const hangUp = () => (connection?.abort(), clearTimeout(retry));
    const stop = () => (hangUp(), (now.running = false), draw());
    const take = (event: string, data: string, id?: string) => {
      now.problem = undefined;
      whole = event === "end";
      now.cursor = id ?? now.cursor;
      if (event === "failure") throw new Error(parse(data).message, { cause: 400 });
      if (event !== "message") Object.assign(now, parse(data));
      else if ((now.matched++, now.records.push(parse(data)) > keep)) now.records.shift();
      draw();
    };
    const connect = async () => {
      hangUp();
      if (!now.running || (live && document.hidden)) return;
      const { signal } = (connection = new AbortController());
      const error: Error | void = await listen(source(now.cursor), signal, take).catch((e) => e);
      if (signal.aborted) return;
      now.problem = error?.message;
      if (!live && !error && !whole) now.problem = "The read broke off, as the cluster did not answer. Search again.";
      if (live && !(Number(error?.cause) < 429)) (retry = setTimeout(connect, 1000)), draw();
      else stop();
    };
    show();
    connect();
    if (live) document.addEventListener("visibilitychange", connect);
    return () => (hangUp(), cancelAnimationFrame(frame), document.removeEventListener("visibilitychange", connect));
  }, [source(), again]);
  return state;
}
