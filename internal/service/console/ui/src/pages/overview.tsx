import { type Long, useLoad } from "../api";
import { Chart, type Point } from "../chart";
import { command } from "../command";
import { bytes, number, rate } from "../format";
import { href } from "../route";
import { Facts, Link, Page, Problem, Shell, Show, Table } from "../ui";
import { type GroupRow, trend } from "./groups";
import type { TopicRow } from "./topics";

interface Cluster {
  clusterId: string;
  healthError?: string;
  problem?: string;
  brokers: number;
  topics: number;
  partitions: number;
  groups: number;
  sizeBytes: Long | null;
  traffic: Point[];
  behind: GroupRow[];
  largest: TopicRow[];
}

export function Overview() {
  return (
    <Page title="Overview">
      <Show of={useLoad<Cluster>("api/v1/overview")}>
        {(c) => (
          <>
            <p class={`note problem ${c.healthError ? "bad" : "good"}`} role="status">
              {c.healthError ?? <><strong>All is well.</strong> Every broker of cluster <code>{c.clusterId}</code> is up, and every replica in sync.</>}
            </p>
            <Facts
              of={{
                Brokers: <a href={href(["brokers"])}>{c.brokers}</a>,
                Topics: <a href={href(["topics"])}>{number(c.topics)}</a>,
                Partitions: number(c.partitions),
                Groups: <a href={href(["groups"])}>{number(c.groups)}</a>,
                "Records in": rate(c.traffic.at(-1)?.[1]),
                Stored: bytes(c.sizeBytes),
              }}
            />
            <Chart title="Records a second" lines={["written", "committed by groups"]} points={c.traffic} />
            <div class="halves">
              <section>
                <h2>Groups with most lag</h2>
                <Problem text={c.problem} />
                <Table
                  label="Groups with most lag"
                  rows={c.behind}
                  empty="No group has anything left to read."
                  columns={[["Group", (g) => <Link to="groups" name={g.group} />], [">Lag", (g) => number(g.lag)], [">Trend", trend]]}
                />
              </section>
              <section>
                <h2>Largest topics</h2>
                <Table
                  label="Largest topics"
                  rows={c.largest}
                  empty={<>No topics yet. <a href={href(["topics"], { do: "create" })}>Create the first</a></>}
                  columns={[["Topic", (t) => <Link to="topics" name={t.topic} />], [">Size", (t) => bytes(t.sizeBytes)], [">In", (t) => rate(t.in)]]}
                />
              </section>
            </div>
            <Shell of={command("cluster status")} />
          </>
        )}
      </Show>
    </Page>
  );
}
