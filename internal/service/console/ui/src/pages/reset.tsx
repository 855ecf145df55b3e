import { useMemo } from "preact/hooks";
import { type Long, session } from "../api";
import { command, run, useCommand } from "../command";
import { Ask, Field, Form } from "../form";
import { count, instant, number } from "../format";
import { Peek, recordLink } from "../record";
import { href, route } from "../route";
import { Badge, Page, Shell, Show, Table } from "../ui";

interface Move {
  topic: string;
  partition: number;
  committedOffsetBefore: Long | null;
  committedOffset: Long;
  lag: Long;
}

const targets: Record<string, string> = {
  "to-earliest": "the first record",
  "to-latest": "the end",
  "to-time": "a time",
  "to-offset": "an offset",
  "shift-by": "a number of records on or back",
  "to-group": "where another group is",
};

/** For so many partitions the record itself is shown; the others link to it. */
const peeks = 12;

/** The offsets that a move passes, half open; forwards they are skipped. */
function passed(m: Move) {
  const after = BigInt(m.committedOffset);
  const before = BigInt(m.committedOffsetBefore ?? after);
  return before < after ? { skips: true, first: before, end: after } : { skips: false, first: after, end: before };
}

function effect(m: Move) {
  const { skips, first, end } = passed(m);
  if (m.committedOffsetBefore == null) return `begins, with ${count(m.lag, "record")} to read`;
  if (first === end) return "stays";
  return <><Badge tone={skips ? "bad" : "warn"}>{number(`${end - first}`)} {skips ? "skipped" : "read again"}</Badge> {`${first} to ${end - 1n}`}</>;
}

export function Reset({ group }: { group: string }) {
  const { topic, to = "", value = "" } = route().query;
  const target = useMemo(() => (to.endsWith("est") ? true : to === "to-time" ? instant(value) : value), [to, value]);
  const flags = { topic, [to]: target };
  const preview = targets[to] ? command("groups reset", [group], { ...flags, "dry-run": true }) : undefined;
  const plan = useCommand<Move[]>(preview, 0);
  // What is committed is the plan that was seen: "the end" has moved on since.
  const commit = (moves: Move[]) =>
    run(command("groups reset", [group], { "from-file": "-" }), moves.map((m) => `${m.topic},${m.partition},${m.committedOffset}\n`).join(""));
  return (
    <Page title="Reset offsets" up={[group, href(["groups", group])]}>
      <Ask submit="Preview">
        <Field label="Move to" name="to" options={targets} value={to || undefined} />
        <Field label="Which" name="value" value={value} hint="2h, 2026-01-31 18:00, 1000, -10" />
        <Field label="Only in" name="topic" value={topic} hint="topic, or topic:0,3-5" />
      </Ask>
      {!preview && <p class="muted">Nothing moves before you have seen which records will be read again, or skipped.</p>}
      {preview && (
        <Show of={plan}>
          {(moves) => (
            <>
              <Plan moves={moves} />
              {session.readOnly ? <Shell of={preview} /> : (
                <Form title={summary(moves)} submit="Move the offsets" command={() => command("groups reset", [group], flags)} perform={() => commit(moves)} then={() => href(["groups", group])} />
              )}
            </>
          )}
        </Show>
      )}
    </Page>
  );
}

function summary(moves: Move[]): string {
  const sum = (skips: boolean) => String(moves.map(passed).reduce((sum, p) => (p.skips === skips ? sum + p.end - p.first : sum), 0n));
  return `${count(sum(false), "record")} will be read again, ${number(sum(true))} skipped`;
}

function Plan({ moves }: { moves: Move[] }) {
  const affected = moves.filter((m) => (m.committedOffsetBefore == null ? m.lag : m.committedOffsetBefore !== m.committedOffset));
  const first = (m: Move) => {
    const [at, offset] = [affected.indexOf(m), String(passed(m).first)];
    return at >= peeks ? <a href={recordLink(m.topic, m.partition, offset)}>Record {offset}</a> : at >= 0 && <Peek topic={m.topic} partition={m.partition} offset={offset} />;
  };
  return (
    <Table
      label="Plan"
      rows={moves}
      columns={[
        ["Partition", (m) => `${m.topic}-${m.partition}`],
        [">Now", (m) => number(m.committedOffsetBefore)],
        [">Then", (m) => number(m.committedOffset)],
        ["Effect", effect],
        ["The first of them", first],
      ]}
    />
  );
}
