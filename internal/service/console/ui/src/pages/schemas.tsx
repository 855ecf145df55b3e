import { useMemo } from "preact/hooks";
import { request, useLoad } from "../api";
import { command } from "../command";
import { diff } from "../diff";
import { Action, Ask, Field, Form, Offer, type Values, closed } from "../form";
import { indent } from "../format";
import { type Query, here, href, route, url } from "../route";
import { Facts, Link, Page, Problem, Search, Shell, Show, Table, searched } from "../ui";

interface Reference {
  subject: string;
  version: number;
}

interface Version extends Reference {
  id: number;
  schemaType?: string;
  schema: string;
  references?: (Reference & { name: string })[];
}

const levels = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

const registry = (path: (string | number)[], query?: Query) => url(["registry", ...path], query);
const textOf = (v: Version) => (v.schemaType === "PROTOBUF" ? v.schema.trim() : indent(v.schema));
const body = (v: Values, like?: Version) => ({ schema: v.schema, schemaType: v.type, references: like?.references });
const flags = (v: Values, like?: Version) => ({ type: v.type, reference: like?.references?.map((r) => `${r.name}=${r.subject}@${r.version}`) });

const References = (p: { label: string; of: Reference[] }) => (
  <>
    <h2>{p.label}</h2>
    <Table label={p.label} rows={p.of} columns={[["Subject", (r) => <a href={href(["schemas", r.subject], { version: r.version })}>{r.subject}</a>], [">Version", (r) => r.version]]} />
  </>
);

export function Subjects() {
  const { id } = route().query;
  const uses = useLoad<Reference[]>(id && registry(["schemas", "ids", id, "versions"]), 0);
  const subjects = useLoad<string[]>(id ? undefined : registry(["subjects"]), 10_000);
  if (id) return <Page title={`Schema ${id}`} up={["Schemas", href(["schemas"])]}><Show of={uses}>{(all) => <References label="Registered as" of={all} />}</Show></Page>;
  const topic = (subject: string) => /^([\w.-]+)-(key|value)$/.exec(subject);
  return (
    <Page title="Schemas" actions={<Offer action="register" class="button primary">New schema</Offer>}>
      <Register />
      <Search label="Search subjects" />
      <Show of={subjects}>
        {(all) => (
          <Table
            label="Subjects"
            rows={searched(all, String)}
            empty="There are no schemas, or none that you may read."
            columns={[["Subject", (s) => <Link to="schemas" name={s} />], ["For", (s) => topic(s) && `${topic(s)![2]}s`], ["Of topic", (s) => topic(s) && <Link to="topics" name={topic(s)![1]} />]]}
          />
        )}
      </Show>
      <Shell of={command("schemas list")} />
    </Page>
  );
}

const SchemaFields = ({ like }: { like?: Version }) => (
  <>
    <Field label="Type" name="type" options={["AVRO", "PROTOBUF", "JSON"]} value={like?.schemaType} />
    <Field label="Schema" name="schema" rows={12} value={like && textOf(like)} required />
  </>
);

function Register({ like }: { like?: Version }) {
  return (
    <Action
      name="register"
      title="Register a schema"
      submit="Register"
      command={(v) => command("schemas register", [v.subject, "FILE"], flags(v, like))}
      perform={async (v) => void (await request(registry(["subjects", v.subject, "versions"]), "POST", body(v, like)))}
      then={(v) => href(["schemas", v.subject])}
    >
      <Field label="Subject" name="subject" hint="orders-value" value={like?.subject} wide required />
      <SchemaFields like={like} />
    </Action>
  );
}

/** Changes nothing, so it is there in a read-only console too. */
function Check({ like }: { like: Version }) {
  const check = async (v: Values) => {
    const at = registry(["compatibility", "subjects", like.subject, "versions"], { verbose: "true" });
    const verdict = await request<{ is_compatible: boolean; messages?: string[] }>(at, "POST", body(v, like));
    if (!verdict.is_compatible) throw new Error(["It is not compatible.", ...(verdict.messages ?? [])].join("\n"));
    return "It is compatible.";
  };
  return (
    <Form title="Try a change" submit="Check" cancel={closed()} command={(v) => command("schemas check", [like.subject, "FILE"], flags(v, like))} perform={check}>
      <SchemaFields like={like} />
    </Form>
  );
}

export function Subject({ name }: { name: string }) {
  const { query } = route();
  const versions = useLoad<number[]>(registry(["subjects", name, "versions"]), 0).data?.map(String).reverse();
  const shown = useLoad<Version>(registry(["subjects", name, "versions", query.version ?? "latest"]), 0);
  const against = query.against ?? versions?.find((v) => +v < (shown.data?.version ?? 0)) ?? "none";
  const older = useLoad<Version>(against === "none" ? undefined : registry(["subjects", name, "versions", against]), 0);
  const level = useLoad<{ compatibilityLevel: string }>(registry(["config", name], { defaultToGlobal: "true" }), 0).data?.compatibilityLevel;
  const actions = (
    <>
      <Offer action="register" class="button primary">New version</Offer>
      <a class="button" href={here({ do: "check" })}>Try a change</a>
      <Offer action="level">Compatibility</Offer>
      <Offer action="delete">Delete</Offer>
    </>
  );
  return (
    <Page title={name} up={["Schemas", href(["schemas"])]} actions={actions}>
      <Show of={shown}>
        {(v) => (
          <>
            <Register like={v} />
            {query.do === "check" && <Check like={v} />}
            <Action
              key={level}
              name="level"
              title="Set the compatibility"
              submit="Set"
              command={(given) => command("schemas config", [name], given)}
              perform={async (given) => void (await request(registry(["config", name]), "PUT", given))}
            >
              <Field label="Level" name="compatibility" options={levels} value={level} />
            </Action>
            <Action
              name="delete"
              title="Delete the subject"
              confirm={name}
              command={() => command("schemas delete", [name])}
              perform={async () => void (await request(registry(["subjects", name]), "DELETE"))}
              then={() => href(["schemas"])}
            >
              <p>Its versions are hidden. Records that were written with them can still be read.</p>
            </Action>
            <Facts of={{ Version: v.version, Id: v.id, Type: v.schemaType ?? "AVRO", Compatibility: level }} />
            {versions && versions.length > 1 && (
              <Ask key={versions.join()} submit="Show">
                <Field label="Version" name="version" options={versions} value={String(v.version)} />
                <Field label="Differences from" name="against" options={[...versions, "none"]} value={against} />
              </Ask>
            )}
            <Problem text={older.problem} />
            <Text of={v} against={older.data} />
            {!!v.references?.length && <References label="Refers to" of={v.references} />}
            <Shell of={command("schemas show", [name], { version: v.version })} />
          </>
        )}
      </Show>
    </Page>
  );
}

function Text({ of, against = of }: { of: Version; against?: Version }) {
  const lines = useMemo(() => diff(textOf(against), textOf(of)), [of, against]);
  return <pre class="card">{lines.map(([change, text]) => (change === "+" ? <ins>+ {text}</ins> : change === "-" ? <del>- {text}</del> : `  ${text}\n`))}</pre>;
}
