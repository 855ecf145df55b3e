import type { Long } from "../api";
import { command, useCommand } from "../command";
import { Action, Field, Offer } from "../form";
import { bytes, count, lines, number, rate } from "../format";
import { List } from "../list";
import { here, href, route } from "../route";
import { Badge, Bar, Facts, Link, Page, Shell, Show, Table, Tabs } from "../ui";
import { Compare } from "./compare";
import { GroupList } from "./groups";
import { Records } from "./records";
import { Send } from "./send";
import { Settings } from "./settings";

interface Summary {
  topic: string;
  replicas: number;
  records: Long | null;
  sizeBytes: Long | null;
  health: { offline: number; underReplicated: number };
}

export interface TopicRow extends Summary {
  partitions: number;
  in: number | null;
  out: number | null;
  groups: number;
  lag: Long | null;
}

export interface Partition {
  partition: number;
  leader: number;
  replicas: number[];
  isr: number[];
  startOffset: Long | null;
  endOffset: Long | null;
  sizeBytes: Long | null;
}

type Described = Summary & { partitions: Partition[] };

function health({ health: h }: Summary) {
  if (h.offline) return <Badge tone="bad">{h.offline} offline</Badge>;
  return h.underReplicated ? <Badge tone="warn">{h.underReplicated} under-replicated</Badge> : <Badge tone="good">in sync</Badge>;
}

export function Topics() {
  const { internal } = route().query;
  return (
    <Page title="Topics" actions={<Offer action="create" class="button primary">New topic</Offer>}>
      <Action
        name="create"
        title="Create a topic"
        submit="Create"
        command={(v) => command("topics create", [v.name], { partitions: v.partitions, replicas: v.replicas, config: lines(v.configs) })}
        then={(v) => href(["topics", v.name])}
      >
        <Field label="Name" name="name" wide required />
        <Field label="Partitions" name="partitions" type="number" hint="default" />
        <Field label="Replicas" name="replicas" type="number" hint="default" />
        <Field label="Settings, one a line" name="configs" rows={2} hint="cleanup.policy=compact" />
      </Action>
      <List<TopicRow>
        of="topics"
        where={{ internal }}
        id={(t) => t.topic}
        empty="There are no topics, or none that you may describe."
        columns={[
          ["Topic", (t) => <Link to="topics" name={t.topic} />, "name"],
          [">Partitions", (t) => number(t.partitions), "partitions"],
          [">Records", (t) => number(t.records), "records"],
          [">Size", (t) => bytes(t.sizeBytes), "size"],
          [">In", (t) => rate(t.in), "in"],
          [">Out", (t) => rate(t.out), "out"],
          [">Groups", (t) => number(t.groups), "groups"],
          [">Worst lag", (t) => number(t.lag), "lag"],
          ["Replicas", health, "health"],
        ]}
      >
        <a class="button quiet" href={here({ internal: internal ? "" : "true", page: "" })}>{internal ? "Hide" : "Show"} internal topics</a>
      </List>
      <Shell of={command("topics list", [], { internal: !!internal })} />
    </Page>
  );
}

export function Topic({ name, part = "records" }: { name: string; part?: string }) {
  const actions = (
    <>
      <Offer action="send" class="button primary">Send a record</Offer>
      <Offer action="grow">Add partitions</Offer>
      <Offer action="empty">Empty</Offer>
      <Offer action="delete">Delete</Offer>
    </>
  );
  return (
    <Page title={name} up={["Topics", href(["topics"])]} actions={actions}>
      <Show of={useCommand<Described[]>(command("topics describe", [name]))}>
        {([t]) => (
          <>
            <Send topic={name} />
            <Changes of={t} />
            <Facts of={{ Records: number(t.records), Size: bytes(t.sizeBytes), Partitions: number(t.partitions.length), Replicas: <>{t.replicas} {health(t)}</> }} />
            <Tabs base={["topics", name]} names={["Records", "Partitions", "Groups", "Settings", "Compare"]} />
            {part === "records" && <Records topic={name} partitions={t.partitions.length} />}
            {part === "partitions" && <Partitions of={t} />}
            {part === "groups" && <GroupList topic={name} />}
            {part === "settings" && <Settings kind="topic" name={name} />}
            {part === "compare" && <Compare topic={name} />}
          </>
        )}
      </Show>
    </Page>
  );
}

function Changes({ of: { topic, records, partitions } }: { of: Described }) {
  const loss = <p>This cannot be undone. It has {records == null ? "records" : count(records, "record")}; <a href={href(["topics", topic, "groups"])}>see who reads them</a>.</p>;
  return (
    <>
      <Action name="grow" title="Add partitions" submit="Add" command={(v) => command("topics add-partitions", [topic], { to: v.to })}>
        <p>Keys will go to other partitions than before, and partitions cannot be removed again.</p>
        <Field label="Partitions afterwards" name="to" type="number" value={String(partitions.length + 1)} required />
      </Action>
      <Action name="empty" title="Delete all records" confirm={topic} command={() => command("topics delete-records", [topic], { all: true })}>{loss}</Action>
      <Action name="delete" title="Delete the topic" confirm={topic} command={() => command("topics delete", [topic])} then={() => href(["topics"])}>{loss}</Action>
    </>
  );
}

function Partitions({ of: t }: { of: Described }) {
  const records = (p: Partition) => Number(p.endOffset) - Number(p.startOffset);
  const most = t.partitions.reduce((most, p) => Math.max(most, records(p)), 0);
  return (
    <>
      <Table
        label="Partitions"
        rows={t.partitions}
        columns={[
          ["Partition", (p) => <a href={href(["topics", t.topic], { partition: p.partition })}>{p.partition}</a>],
          ["Leader", (p) => (p.leader < 0 ? <Badge tone="bad">none</Badge> : <Link to="brokers" name={p.leader} />)],
          ["Replicas", (p) => p.replicas.join(", ")],
          ["In sync", (p) => (p.isr.length < p.replicas.length ? <Badge tone="warn">only {p.isr.join(", ")}</Badge> : "all")],
          [">Start", (p) => number(p.startOffset)],
          [">End", (p) => number(p.endOffset)],
          [">Size", (p) => bytes(p.sizeBytes)],
          [">Records", (p) => <Bar part={records(p)} whole={most}>{number(records(p))}</Bar>],
        ]}
      />
      <Shell of={command("topics describe", [t.topic])} />
    </>
  );
}
