import type { Long } from "../api";
import { command, useCommand } from "../command";
import { Action, Offer } from "../form";
import { duration, none, number, time } from "../format";
import { recordLink } from "../record";
import { here, href, route } from "../route";
import { Badge, Facts, Link, Page, Search, Shell, Show, Table, searched } from "../ui";

interface Listed {
  transactionalId: string;
  state: string;
  producerId: Long;
  producerEpoch: number;
  timeoutMs: number;
  openForMs: number | null;
  coordinator: number;
}

interface Held {
  topic: string;
  partition: number;
  startOffset: Long | null;
}

const state = (t: Listed) => <Badge tone={t.openForMs == null ? "plain" : "warn"}>{t.state}</Badge>;
const place = (p: Held) => `${p.topic}-${p.partition}`;
const start = (p: Held) => (p.startOffset == null ? none : <a href={recordLink(p.topic, p.partition, p.startOffset)}>{number(p.startOffset)}</a>);

export function Transactions() {
  const list = command("transactions list");
  return (
    <Page title="Transactions" actions={<a class="button" href={here({ hanging: "true" })}>Find hanging ones</a>}>
      {route().query.hanging && <Hanging />}
      <Search label="Search transactional ids" />
      <Show of={useCommand<Listed[]>(list)}>
        {(all) => (
          <Table
            label="Transactions"
            rows={searched(all, (t) => t.transactionalId)}
            id={(t) => t.transactionalId}
            empty="There are no transactional producers, or none that you may describe."
            columns={[
              ["Transactional id", (t) => <Link to="transactions" name={t.transactionalId} />],
              ["State", state],
              [">Open for", (t) => duration(t.openForMs)],
              [">Timeout", (t) => duration(t.timeoutMs)],
              [">Producer", (t) => t.producerId],
              [">Coordinator", (t) => t.coordinator],
            ]}
          />
        )}
      </Show>
      <Shell of={list} />
    </Page>
  );
}

function Hanging() {
  const find = command("transactions find-hanging");
  const id = (p: Held) => `${place(p)}@${p.startOffset}`;
  return (
    <Show of={useCommand<(Held & { producerId: Long; lastTimestamp: number })[]>(find, 0)}>
      {(found) => (
        <>
          {found.filter((p) => id(p) === route().query.on).map((p) => (
            <Action
              name="abort"
              title="Abort the hanging transaction"
              confirm={place(p)}
              command={() => command("transactions abort", [], { topic: p.topic, partition: p.partition, "start-offset": p.startOffset! })}
            />
          ))}
          <Table
            label="Hanging transactions"
            rows={found}
            empty="No transaction hangs: a coordinator knows of each that is open."
            columns={[
              ["Hangs in", place],
              [">From offset", start],
              [">Producer", (p) => p.producerId],
              [">Last written", (p) => time(p.lastTimestamp)],
              [">Actions", (p) => <Offer action="abort" on={id(p)} class="button quiet" label={`Abort ${id(p)}`}>Abort</Offer>],
            ]}
          />
          <Shell of={find} />
        </>
      )}
    </Show>
  );
}

export function Transaction({ id }: { id: string }) {
  const describe = command("transactions describe", [id]);
  const described = useCommand<Listed & { partitions: (Held & { heldBack: Long | null })[] }>(describe);
  return (
    <Page title={id} up={["Transactions", href(["transactions"])]} actions={described.data?.state === "Ongoing" && <Offer action="abort">Abort</Offer>}>
      <Action name="abort" title="Abort the transaction" confirm={id} command={() => command("transactions abort", [id])}>
        <p>What it has written is dropped for readers, and its producer is fenced: that has to start anew.</p>
      </Action>
      <Show of={described}>
        {(t) => (
          <>
            <Facts of={{ State: state(t), "Open for": duration(t.openForMs), Timeout: duration(t.timeoutMs), Producer: t.producerId, "Producer epoch": t.producerEpoch }} />
            <Table
              label="Partitions"
              rows={t.partitions}
              empty="It holds no partition back."
              columns={[["Partition", place], [">From offset", start], [">Records held back", (p) => number(p.heldBack)]]}
            />
          </>
        )}
      </Show>
      <Shell of={describe} />
    </Page>
  );
}
