import { useLoad } from "../api";
import { ActionLink } from "../form";
import { bytes, hexdump, indent, time } from "../format";
import { type Datum, type KafkaRecord, type RecordLocation, previewOf, isRedacted, recordURL } from "../record";
import { hrefWith, href, route } from "../route";
import { Badge, Facts, Page, ShellCommand, Show, Table } from "../ui";
import { Send, SendAgain, consumeOne } from "./send";

/** The number of bytes of a key or value that are fetched initially, and after the user selects "Show all". */
const initialBytes = 64 << 10;
const maxBytes = 4 << 20;

export function RecordPage(at: RecordLocation) {
  const { whole, raw } = route().query;
  const type = raw && "BINARY";
  const loaded = useLoad<{ data: KafkaRecord[] }>(
    recordURL(at, { max_bytes: whole ? maxBytes : initialBytes, type }),
    0,
  );
  const record = loaded.data?.data[0];
  const found = { ...at, offset: record?.offset ?? at.offset };
  const masked = record && isRedacted(record, "masked");
  const editable = record && !masked && !isRedacted(record, "truncated");
  const actions = record && (
    <>
      {!masked && (
        <ActionLink action="again" class="button primary">
          Send again
        </ActionLink>
      )}
      {editable && <ActionLink action="send">Edit and send</ActionLink>}
      {!masked && (
        <a class="button" href={hrefWith({ raw: raw ? "" : "true", do: "" })}>
          {raw ? "Show decoded" : "Show raw bytes"}
        </a>
      )}
      <a
        class="button"
        href={recordURL(found, { type, text: "", format: "ndjson" })}
        download={`${at.topic}-${at.partition}-${found.offset}.json`}
      >
        Download
      </a>
    </>
  );
  return (
    <Page
      title={`Record ${found.offset} of partition ${at.partition}`}
      up={[at.topic, href(["topics", at.topic])]}
      actions={actions}
    >
      <Show of={loaded}>
        {({ data: [r] }) =>
          !r ? (
            <p class="card empty">There is no record at or after this offset.</p>
          ) : (
            <>
              {r.offset !== at.offset && (
                <p class="note warn">
                  There is no record at offset {at.offset}. The record was deleted or compacted, or the offset holds a
                  transaction marker. The next record is shown instead.
                </p>
              )}
              {!masked && <SendAgain at={found} record={r} />}
              {editable && <Send topic={at.topic} template={r} />}
              <Facts of={{ Time: time(r.timestamp), Partition: r.partition_id, Offset: r.offset }} />
              <KeyOrValue
                name="Key"
                of={r.key}
                searchTopic={r.key?.type !== "BINARY" && !r.key?.truncated && !r.key?.masked ? at.topic : undefined}
              />
              <KeyOrValue name="Value" of={r.value} />
              <div class="row">
                <h2>Headers</h2>
                <RedactionBadges masked={r.headers_masked} truncated={r.headers_truncated} />
              </div>
              <Table
                label="Headers"
                rows={r.headers}
                columns={[
                  ["Name", (h) => <code>{h.name}</code>],
                  [
                    "Value",
                    (h) =>
                      h.value ? (
                        <code class="long">{h.text ?? hexdump(h.value)}</code>
                      ) : (
                        <i>{h.value === null ? "null" : "empty"}</i>
                      ),
                  ],
                ]}
              />
              <ShellCommand of={consumeOne(found)} />
            </>
          )
        }
      </Show>
    </Page>
  );
}

function KeyOrValue({ name, of: d, searchTopic }: { name: string; of: Datum | null; searchTopic?: string }) {
  const text = d?.data && (d.type === "BINARY" ? hexdump(d.data) : d.type === "STRING" ? d.data : indent(d.data));
  return (
    <section aria-label={name}>
      <div class="row">
        <h2>{name}</h2>
        {d && (
          <Badge tone="plain">
            {d.type}, {bytes(d.size)}
          </Badge>
        )}
        <RedactionBadges masked={d?.masked} truncated={d?.truncated} />
        {d?.schema_id && (
          <a class="button quiet" href={href(["schemas"], { id: d.schema_id })}>
            Schema {d.schema_id}
          </a>
        )}
        {searchTopic && d?.data && !d.schema_id && (
          <a class="button quiet" href={href(["topics", searchTopic], { key: d.data })}>
            All records with this key
          </a>
        )}
      </div>
      {d?.problem && <p class="note warn">{d.problem}</p>}
      <pre class="card">{text || previewOf(d)}</pre>
    </section>
  );
}

const RedactionBadges = (p: { masked?: boolean; truncated?: boolean }) => (
  <>
    {p.masked && <Badge tone="warn">masked</Badge>}
    {p.truncated && <Badge tone="warn">truncated</Badge>}
    {p.truncated &&
      (route().query.whole ? (
        "Download the record to see all of it."
      ) : (
        <a class="button quiet" href={hrefWith({ whole: "true" })}>
          Show all
        </a>
      ))}
  </>
);
