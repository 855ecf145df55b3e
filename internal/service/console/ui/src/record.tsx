// Records as the REST proxy tells them with text=true: the page never parses what is in one.

import { type Long, useLoad } from "./api";
import { bytes } from "./format";
import { type Query, href, url } from "./route";

/** A key or a value that is not null. */
export interface Datum {
  type: string;
  /** Base64 if the type is BINARY. */
  data: string;
  size: number;
  schema_id?: number;
  truncated?: boolean;
  masked?: boolean;
  problem?: string;
}

export interface KafkaRecord {
  partition_id: number;
  offset: string;
  timestamp: string;
  headers: { name: string; value: string | null; text?: string | null }[];
  headers_truncated?: boolean;
  headers_masked?: boolean;
  key: Datum | null;
  value: Datum | null;
}

export interface Place {
  topic: string;
  partition: number | string;
  offset: Long;
}

/** Whether some part of a record is not as the log has it. */
export const partly = (r: KafkaRecord, how: "masked" | "truncated") => r.key?.[how] || r.value?.[how] || r[`headers_${how}`];

/** How many bytes of a key or value are fetched for a line. */
export const lineBytes = 256;

export const topicURL = (topic: string, what: string, query?: Query) => url(["rest", "v3", "clusters", "-", "topics", topic, what], { text: "true", ...query });

/** Where to get the first record at or after a place. */
export const recordURL = (at: Place, query?: Query) =>
  topicURL(at.topic, "records", { partition: at.partition, from: at.offset, limit: 1, isolation_level: "read_uncommitted", ...query });

export const recordLink = (topic: string, partition: number | string, offset: Long) => href(["topics", topic, "records", partition, offset]);

/** A key or value in one line. What is not its text, such as null, is in italics. */
export function brief(d: Datum | null) {
  if (!d) return <i>null</i>;
  if (!d.size && !d.masked) return <i>empty</i>;
  if (d.type === "BINARY") return <i>{bytes(d.size)}, binary</i>;
  return <code>{d.data}{d.truncated && "…"}</code>;
}

/** A link to a record that shows its beginning. */
export function Peek(at: Place) {
  const { data, problem } = useLoad<{ data: KafkaRecord[] }>(recordURL(at, { max_bytes: lineBytes }), 0);
  const record = data?.data[0];
  if (!record) return <span class="muted long" aria-busy={!data && !problem}>{problem ?? (data && "no record is there")}</span>;
  return <a class="peek" href={recordLink(at.topic, at.partition, record.offset)}>{record.key && <>{brief(record.key)} · </>}{brief(record.value)}</a>;
}
