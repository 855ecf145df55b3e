import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { onReload } from "../api";
import { command } from "../command";
import { QueryForm, Field } from "../form";
import { count, parseTime, number, time } from "../format";
import { previewOf, previewBytes, recordLink, topicURL } from "../record";
import { hrefWith, route } from "../route";
import { useRecordStream } from "../stream";
import { Badge, Problem, ShellCommand, Table } from "../ui";

const pageRecords = 50;
const liveRecords = 25;
/** The approximate number of records that are read, across all partitions, to find the newest records of a topic. */
const newestRecords = 2000;

export function Records({ topic, partitions }: { topic: string; partitions: number }) {
  const { since = "", partition, key, filter, isolation, cursor, live } = route().query;
  const [searchCount, setSearchCount] = useState(0);
  const searchAgain = () => setSearchCount((n) => n + 1);
  useLayoutEffect(() => onReload(searchAgain), []);

  const newest = !!live || !(since || key || filter || cursor);
  const keep = live ? liveRecords : pageRecords;
  const perPartition = Math.min(keep, Math.ceil(newestRecords / (partition ? 1 : partitions)));
  const start = useMemo(() => parseTime(since), [since, searchCount]);
  const query = {
    from: start || (newest ? `-${perPartition}` : "earliest"),
    partition,
    key,
    filter,
    isolation_level: isolation || "read_uncommitted",
  };
  const source = (at = cursor) =>
    topicURL(topic, "records", {
      ...query,
      cursor: at,
      format: "sse",
      follow: String(!!live),
      limit: newest ? "" : keep,
      max_bytes: previewBytes,
    });
  const [stream, stop] = useRecordStream(source, keep, !!live, searchCount);

  let summary: string;
  if (live) {
    const hidden = stream.matched > keep ? `; ${number(stream.matched - keep)} no longer shown` : "";
    summary = `${count(stream.matched, "record")} so far${hidden}.`;
  } else if (newest) {
    const limit = perPartition < keep ? `, up to ${perPartition} per partition` : "";
    summary = `The newest ${count(stream.records.length, "record")}${limit}.`;
  } else {
    const scanned = key || filter ? ` found (${number(stream.scanned ?? 0)} scanned)` : "";
    const remaining = stream.remaining ? `${number(stream.remaining)} left to scan.` : "";
    const progress = stream.end ? "No more records." : remaining;
    summary = `${count(stream.matched, "record")}${scanned}, oldest first. ${progress}`;
  }
  const flags = {
    from: query.from === "earliest" ? "" : query.from,
    partitions: partition,
    filter,
    "isolation-level": isolation,
  };
  const downloadURL = topicURL(topic, "records", { ...query, text: "", format: "ndjson" });
  const encoding = (part: "key" | "value") =>
    stream.records.some((r) => /AVRO|PROTOBUF|SCHEMA/.test(r[part]?.type ?? "")) && "schema";
  const decoded = { "key-as": !key && encoding("key"), "value-as": encoding("value") };
  // The default output format of `moldau consume` omits keys.
  const output = decoded["key-as"] && "full";
  let equivalent = command("consume", [topic], { ...flags, key, to: !live && "end", ...decoded, output });
  if (key && !(live || since || filter || partition)) equivalent = command("find", [topic, key], decoded);
  return (
    <>
      <QueryForm submit="Search" also={{ cursor: "" }}>
        <Field label="Since" name="since" value={since} hint="10m, date, offset" />
        <Field label="Partition" name="partition" value={partition} hint="all" />
        <Field label="Key" name="key" value={key} type="search" hint="any" />
        <Field label="Filter" name="filter" value={filter} hint='value.amount > 100 && headers.source == "web"' wide />
        <Field
          label="Isolation level"
          name="isolation"
          value={isolation}
          options={{ "": "read_uncommitted", read_committed: "read_committed" }}
        />
      </QueryForm>
      <div class="row">
        {live && <Badge tone={stream.running ? "good" : "plain"}>{stream.running ? "live" : "paused"}</Badge>}
        <span class="muted grow" role={live ? undefined : "status"} aria-busy={stream.running && !live}>
          {summary}
        </span>
        {(stream.running || live) && (
          <button onClick={stream.running ? stop : searchAgain}>
            {!live ? "Stop" : stream.running ? "Pause" : "Resume"}
          </button>
        )}
        {!newest && !stream.running && !stream.end && stream.cursor && (
          <a class="button" href={hrefWith({ cursor: stream.cursor })}>
            Next
          </a>
        )}
        {newest && !live && (
          <a class="button" href={hrefWith({ since: "earliest" })}>
            Oldest
          </a>
        )}
        <a class="button" href={hrefWith({ live: live ? "" : "true", since: "", cursor: "" })}>
          {live ? "Exit live mode" : "Live"}
        </a>
        <a
          class="button"
          href={downloadURL}
          download={`${topic}.ndjson`}
          title="Download all matching records, untruncated, as newline-delimited JSON"
        >
          Download
        </a>
      </div>
      <Problem text={stream.problem} />
      {(!stream.problem || stream.matched > 0) && (
        <Table
          label="Records"
          class="records"
          rows={newest ? stream.records.toReversed() : stream.records}
          id={(r) => `${r.partition_id}@${r.offset}`}
          empty={stream.running ? "Waiting for records…" : "No records."}
          columns={[
            ["Time", (r) => <time>{time(r.timestamp)}</time>],
            [">Partition", (r) => r.partition_id],
            [">Offset", (r) => <a href={recordLink(topic, r.partition_id, r.offset)}>{r.offset}</a>],
            ["Key", (r) => previewOf(r.key)],
            ["Value", (r) => previewOf(r.value)],
          ]}
        />
      )}
      <ShellCommand of={equivalent} />
    </>
  );
}
