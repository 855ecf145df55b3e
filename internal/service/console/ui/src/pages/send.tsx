import { type Long, request } from "../api";
import { command, line } from "../command";
import { Action, Field, type Values } from "../form";
import { lines } from "../format";
import { type Datum, type KafkaRecord, type Place, partly, recordURL, topicURL } from "../record";

const forms = { STRING: "Text", schema: "JSON, by schema", BINARY: "Base64", null: "Null" };

/** The headers in which Kafka Connect, Streams and Spring say where a dead letter came from. */
const origins = ["__connect.errors.topic", "__streams.errors.topic", "kafka_dlt-original-topic"];

const base64 = (text: string) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

async function produce(topic: string, record: unknown): Promise<string> {
  const sent = await request<{ error_code: number; message: string; partition_id: number; offset: Long }>(topicURL(topic, "records"), "POST", record);
  if (sent.error_code !== 200) throw new Error(sent.message);
  return `Sent to ${topic}: partition ${sent.partition_id}, offset ${sent.offset}.`;
}

export const consumeOne = (at: Place) => command("consume", [at.topic], { partitions: at.partition, from: at.offset, number: 1, output: "json" });

/** Sends a new record, or one that begins `like` another. */
export function Send({ topic, like }: { topic: string; like?: KafkaRecord }) {
  // A header that is no line of text cannot be edited here, and goes along as it is.
  const isLine = (h: KafkaRecord["headers"][0]) => !/[=\r\n]/.test(h.name) && (!h.value || (!!h.text && !/[\r\n]/.test(h.text)));
  const kept = like?.headers.filter((h) => !isLine(h)).map(({ name, value }) => ({ name, value })) ?? [];
  const formOf = (d: Datum | null) => (!d ? "null" : d.type === "BINARY" ? d.type : d.schema_id ? "schema" : "STRING");
  const datum = (v: Values, part: "key" | "value") => {
    const [form, data] = [v[part + "Form"], v[part]];
    if (form === "null" || (form === "optional" && !data)) return null;
    return form === "schema" ? { schema_id: like?.[part]?.schema_id, data } : { type: form === "BINARY" ? form : "STRING", data };
  };
  const record = (v: Values) => ({
    partition_id: v.partition ? +v.partition : undefined,
    key: datum(v, "key"),
    value: datum(v, "value"),
    headers: [...lines(v.headers).map((line) => line.split(/=(.*)/)).map(([name, text]) => ({ name, value: text === undefined ? null : base64(text) })), ...kept],
  });
  const shown = (v: Values) => {
    const { key, value, headers } = record(v);
    if ([key, value].every((d) => !d || d.type === "STRING") && key?.data !== "" && (key || value) && !kept.length && headers.every((h) => h.value !== null)) {
      return command("produce", value ? [v.topic, value.data] : [v.topic], { key: key?.data, tombstone: !value, header: lines(v.headers), partition: v.partition });
    }
    const field = (name: string, d: typeof key) => ({ [d?.type === "BINARY" ? `${name}Base64` : name]: d && d.data });
    const encoding = (d: typeof key) => !!d && !d.type && (d.schema_id ? `schema:${d.schema_id}` : "schema");
    const whole = { ...field("key", key), ...field("value", value), headers: headers.length ? headers.map((h) => ({ key: h.name, valueBase64: h.value })) : undefined };
    return command("produce", [v.topic, JSON.stringify(whole)], { input: "json", "key-as": encoding(key), "value-as": encoding(value), partition: v.partition });
  };
  const headers = like?.headers.filter(isLine).map((h) => (h.value === null ? h.name : `${h.name}=${h.text ?? ""}`));
  return (
    <Action name="send" title="Send a record" submit="Send" command={shown} perform={(v) => produce(v.topic, record(v))}>
      <Field label="Key" name="key" value={like?.key?.data} wide />
      <Field label="Key as" name="keyForm" options={{ optional: "Text; null if empty", ...forms }} value={like?.key ? formOf(like.key) : undefined} />
      <Field label="Value" name="value" rows={5} value={like?.value?.data} />
      <Field label="Value as" name="valueForm" options={forms} value={like && formOf(like.value)} />
      <Field label="Topic" name="topic" value={topic} required />
      <Field label="Partition" name="partition" type="number" hint="by key" />
      <Field label="Headers, one a line" name="headers" rows={2} hint="name=value" value={headers?.join("\n")} />
    </Action>
  );
}

/** Sends the very bytes of a record once more; a dead letter back to where it came from. */
export function SendAgain({ at, record }: { at: Place; record: KafkaRecord }) {
  const send = async ({ topic }: Values) => {
    const [r] = (await request<{ data: KafkaRecord[] }>(recordURL(at, { type: "BINARY" }))).data;
    if (r?.offset !== at.offset) throw new Error("The record has been deleted meanwhile.");
    if (partly(r, "masked") || partly(r, "truncated")) throw new Error("Parts of this record are hidden here: use the command.");
    const [key, value] = [r.key, r.value].map((d) => d && { type: "BINARY", data: d.data });
    const headers = r.headers.map(({ name, value }) => ({ name, value }));
    return produce(topic, { partition_id: topic === at.topic ? r.partition_id : undefined, key, value, headers });
  };
  const shown = ({ topic }: Values) => `${line(consumeOne(at))} | ${line(command("produce", [topic], { input: "json", repartition: topic !== at.topic }))}`;
  return (
    <Action name="again" title="Send the record again" submit="Send" command={shown} perform={send}>
      <Field label="To topic" name="topic" value={record.headers.find((h) => origins.includes(h.name))?.text ?? at.topic} required />
    </Action>
  );
}
