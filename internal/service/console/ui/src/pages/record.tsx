import { useLoad } from "../api";
import { Offer } from "../form";
import { bytes, hexdump, indent, time } from "../format";
import { type Datum, type KafkaRecord, type Place, brief, partly, recordURL } from "../record";
import { here, href, route } from "../route";
import { Badge, Facts, Page, Shell, Show, Table } from "../ui";
import { Send, SendAgain, consumeOne } from "./send";

/** How many bytes of a key or value are fetched until all are asked for, and the most that is drawn even then. */
const firstBytes = 64 << 10;
const mostBytes = 4 << 20;

export function OneRecord(at: Place) {
  const { whole, raw } = route().query;
  const type = raw && "BINARY";
  const loaded = useLoad<{ data: KafkaRecord[] }>(recordURL(at, { max_bytes: whole ? mostBytes : firstBytes, type }), 0);
  const record = loaded.data?.data[0];
  const found = { ...at, offset: record?.offset ?? at.offset };
  const masked = record && partly(record, "masked");
  const editable = record && !masked && !partly(record, "truncated");
  const actions = record && (
    <>
      {!masked && <Offer action="again" class="button primary">Send again</Offer>}
      {editable && <Offer action="send">Edit and send</Offer>}
      {!masked && <a class="button" href={here({ raw: raw ? "" : "true", do: "" })}>{raw ? "Decoded" : "Bytes"}</a>}
      <a class="button" href={recordURL(found, { type, text: "", format: "ndjson" })} download={`${at.topic}-${at.partition}-${found.offset}.json`}>Save</a>
    </>
  );
  return (
    <Page title={`Record ${found.offset} of partition ${at.partition}`} up={[at.topic, href(["topics", at.topic])]} actions={actions}>
      <Show of={loaded}>
        {({ data: [r] }) => !r ? <p class="card empty">There is no record at this offset, nor after it.</p> : (
          <>
            {r.offset !== at.offset && <p class="note warn">Offset {at.offset} holds no record: it was deleted, compacted away, or a transaction's marker. This is the next.</p>}
            {!masked && <SendAgain at={found} record={r} />}
            {editable && <Send topic={at.topic} like={r} />}
            <Facts of={{ Time: time(r.timestamp), Partition: r.partition_id, Offset: r.offset }} />
            <Part name="Key" of={r.key} history={r.key?.type !== "BINARY" && !r.key?.truncated && !r.key?.masked ? at.topic : undefined} />
            <Part name="Value" of={r.value} />
            <div class="row"><h2>Headers</h2><Caveats masked={r.headers_masked} truncated={r.headers_truncated} /></div>
            <Table
              label="Headers"
              rows={r.headers}
              columns={[
                ["Name", (h) => <code>{h.name}</code>],
                ["Value", (h) => (h.value ? <code class="long">{h.text ?? hexdump(h.value)}</code> : <i>{h.value === null ? "null" : "empty"}</i>)],
              ]}
            />
            <Shell of={consumeOne(found)} />
          </>
        )}
      </Show>
    </Page>
  );
}

function Part({ name, of: d, history }: { name: string; of: Datum | null; history?: string }) {
  const text = d?.data && (d.type === "BINARY" ? hexdump(d.data) : d.type === "STRING" ? d.data : indent(d.data));
  return (
    <section aria-label={name}>
      <div class="row">
        <h2>{name}</h2>
        {d && <Badge tone="plain">{d.type}, {bytes(d.size)}</Badge>}
        <Caveats masked={d?.masked} truncated={d?.truncated} />
        {d?.schema_id && <a class="button quiet" href={href(["schemas"], { id: d.schema_id })}>Schema {d.schema_id}</a>}
        {history && d?.data && !d.schema_id && <a class="button quiet" href={href(["topics", history], { key: d.data })}>All records with this key</a>}
      </div>
      {d?.problem && <p class="note warn">{d.problem}</p>}
      <pre class="card">{text || brief(d)}</pre>
    </section>
  );
}

const Caveats = (p: { masked?: boolean; truncated?: boolean }) => (
  <>
    {p.masked && <Badge tone="warn">masked</Badge>}
    {p.truncated && <Badge tone="warn">cut off</Badge>}
    {p.truncated && (route().query.whole ? "Save has all of it." : <a class="button quiet" href={here({ whole: "true" })}>Show all</a>)}
  </>
);
