import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { onChange } from "../api";
import { command } from "../command";
import { Ask, Field } from "../form";
import { count, instant, number, time } from "../format";
import { brief, lineBytes, recordLink, topicURL } from "../record";
import { here, route } from "../route";
import { useReading } from "../stream";
import { Badge, Problem, Shell, Table } from "../ui";

const pageRecords = 50;
const liveRecords = 25;
/** For the newest records about so many are read from all partitions together. */
const newestRecords = 2000;

export function Records({ topic, partitions }: { topic: string; partitions: number }) {
  const { since = "", partition, key, filter, isolation, cursor, live } = route().query;
  const [asked, setAsked] = useState(0);
  const askAgain = () => setAsked((n) => n + 1);
  useLayoutEffect(() => onChange(askAgain), []);

  const newest = !!live || !(since || key || filter || cursor);
  const keep = live ? liveRecords : pageRecords;
  const each = Math.min(keep, Math.ceil(newestRecords / (partition ? 1 : partitions)));
  const start = useMemo(() => instant(since), [since, asked]);
  const query = { from: start || (newest ? `-${each}` : "earliest"), partition, key, filter, isolation_level: isolation || "read_uncommitted" };
  const source = (at = cursor) =>
    topicURL(topic, "records", { ...query, cursor: at, format: "sse", follow: String(!!live), limit: newest ? "" : keep, max_bytes: lineBytes });
  const [read, stop] = useReading(source, keep, !!live, asked);

  const scanned = `${count(read.matched, "record")}${key || filter ? ` found among ${number(read.scanned ?? 0)} looked at` : ""}`;
  let summary = `${scanned}, the oldest first. ${read.end ? "That is all." : read.remaining ? `${number(read.remaining)} more to go through.` : ""}`;
  if (newest) summary = `The newest ${count(read.records.length, "record")}${each < keep ? `, up to ${each} of a partition` : ""}.`;
  if (live) summary = `${count(read.matched, "record")} so far${read.matched > keep ? `; ${number(read.matched - keep)} have scrolled out` : ""}.`;
  const flags = { from: query.from === "earliest" ? "" : query.from, partitions: partition, filter, "isolation-level": isolation };
  const all = topicURL(topic, "records", { ...query, text: "", format: "ndjson" });
  const encoding = (part: "key" | "value") => read.records.some((r) => /AVRO|PROTOBUF|SCHEMA/.test(r[part]?.type ?? "")) && "schema";
  const decoded = { "key-as": !key && encoding("key"), "value-as": encoding("value") };
  const output = decoded["key-as"] && "full"; // Plain output has no keys.
  let same = command("consume", [topic], { ...flags, key, to: !live && "end", ...decoded, output });
  if (key && !(live || since || filter || partition)) same = command("find", [topic, key], decoded);
  return (
    <>
      <Ask submit="Search" also={{ cursor: "" }}>
        <Field label="Since" name="since" value={since} hint="10m, date, offset" />
        <Field label="Partition" name="partition" value={partition} hint="all" />
        <Field label="Key" name="key" value={key} type="search" hint="any" />
        <Field label="Filter" name="filter" value={filter} hint='value.amount > 100 && headers.source == "web"' wide />
        <Field label="Of transactions" name="isolation" value={isolation} options={{ "": "all", read_committed: "committed" }} />
      </Ask>
      <div class="row">
        {live && <Badge tone={read.running ? "good" : "plain"}>{read.running ? "live" : "paused"}</Badge>}
        <span class="muted grow" role={live ? undefined : "status"} aria-busy={read.running && !live}>{summary}</span>
        {(read.running || live) && <button onClick={read.running ? stop : askAgain}>{!live ? "Stop" : read.running ? "Pause" : "Go on"}</button>}
        {!newest && !read.running && !read.end && read.cursor && <a class="button" href={here({ cursor: read.cursor })}>Next</a>}
        {newest && !live && <a class="button" href={here({ since: "earliest" })}>Oldest</a>}
        <a class="button" href={here({ live: live ? "" : "true", since: "", cursor: "" })}>{live ? "End live" : "Live"}</a>
        <a class="button" href={all} download={`${topic}.ndjson`} title="All that match, whole, as lines of JSON">Save</a>
      </div>
      <Problem text={read.problem} />
      {(!read.problem || read.matched > 0) && (
        <Table
          label="Records"
          class="records"
          rows={newest ? read.records.toReversed() : read.records}
          id={(r) => `${r.partition_id}@${r.offset}`}
          empty={read.running ? "Waiting for records…" : "No records."}
          columns={[
            ["Time", (r) => <time>{time(r.timestamp)}</time>],
            [">Partition", (r) => r.partition_id],
            [">Offset", (r) => <a href={recordLink(topic, r.partition_id, r.offset)}>{r.offset}</a>],
            ["Key", (r) => brief(r.key)],
            ["Value", (r) => brief(r.value)],
          ]}
        />
      )}
      <Shell of={same} />
    </>
  );
}
