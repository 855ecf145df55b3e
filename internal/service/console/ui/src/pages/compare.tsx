import { type Long, useLoad } from "../api";
import { command } from "../command";
import { Ask, Field } from "../form";
import { number } from "../format";
import { type Datum, brief, recordLink, topicURL } from "../record";
import { route } from "../route";
import { Facts, Shell, Show, Table } from "../ui";

type At = { partition_id: number; offset: Long } | null;

interface Comparison {
  configs: { name: string; left: string | null; right: string | null }[];
  equal: number;
  changed: number;
  only_left: number;
  only_right: number;
  keyless_left: number;
  keyless_right: number;
  differences: { key: Datum | null; left: At; right: At }[];
}

const place = (topic: string, at: At) => (at ? <a href={recordLink(topic, at.partition_id, at.offset)}>partition {at.partition_id}, offset {at.offset}</a> : <i>missing</i>);

export function Compare({ topic }: { topic: string }) {
  const other = route().query.with;
  const compared = useLoad<Comparison>(other && topicURL(topic, "compare", { with: other }), 0);
  return (
    <>
      <Ask submit="Compare"><Field label="With topic" name="with" value={other} type="search" required /></Ask>
      {!other ? <p class="muted">Reads both topics, and compares their settings and the newest value of each key.</p> : (
        <Show of={compared}>
          {(c) => (
            <>
              <Facts of={{ "Equal keys": number(c.equal), Changed: number(c.changed), [`Only in ${topic}`]: number(c.only_left), [`Only in ${other}`]: number(c.only_right) }} />
              {c.keyless_left + c.keyless_right > 0 && (
                <p class="note warn">Records without a key are not compared: {number(c.keyless_left)} in {topic}, {number(c.keyless_right)} in {other}.</p>
              )}
              <h2>Settings that differ</h2>
              <Table label="Settings that differ" rows={c.configs} columns={[["Setting", (s) => <code>{s.name}</code>], [topic, (s) => s.left], [other, (s) => s.right]]} />
              <h2>Keys that differ{c.differences.length < c.changed + c.only_left + c.only_right && `: ${c.differences.length} of them`}</h2>
              <Table
                label="Keys that differ"
                rows={c.differences}
                columns={[["Key", (d) => <span class="peek">{brief(d.key)}</span>], [topic, (d) => place(topic, d.left)], [other, (d) => place(other, d.right)]]}
              />
              <Shell of={command("compare", [topic, other])} />
            </>
          )}
        </Show>
      )}
    </>
  );
}
