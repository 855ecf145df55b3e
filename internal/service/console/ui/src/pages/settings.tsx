import { command, useCommand } from "../command";
import { Action, Field, Offer } from "../form";
import { bytes, duration } from "../format";
import { route } from "../route";
import { Badge, Search, Shell, Show, Table, searched } from "../ui";

interface Setting {
  key: string;
  value: string | null;
  source: string;
  readOnly: boolean;
  sensitive: boolean;
  documentation: string | null;
}

/** Apache Kafka's documentation has tags. */
const meaning = (s: Setting) => (s.documentation ?? "").replace(/<\/?[a-z][^<>]*>/gi, "");

function value(s: Setting) {
  if (s.sensitive || !s.value) return <i>{s.sensitive ? "hidden" : s.value === null ? "null" : "empty"}</i>;
  const large = +s.value >= 1000 && +s.value < 2 ** 53;
  const gloss = s.key.endsWith(".ms") ? duration : s.key.endsWith(".bytes") && bytes;
  return <><code class="long">{s.value}</code>{large && gloss && <small>{gloss(s.value)}</small>}</>;
}

/** The configuration of a topic or broker; what somebody has set comes first. */
export function Settings({ kind, name }: { kind: string; name: string }) {
  const describe = command("configs describe", [kind, name], { all: true, doc: true });
  const rank = (s: Setting) => (s.source === kind ? 0 : s.source === "default" ? 2 : 1);
  return (
    <Show of={useCommand<{ configs: Setting[] }>(describe, 0)}>
      {({ configs }) => (
        <>
          {configs.filter((s) => s.key === route().query.on).map((s) => (
            <>
              <Action name="set" title={`Change ${s.key}`} submit="Set" command={(v) => command("configs set", [kind, name, `${s.key}=${v.value}`])}>
                <p>{meaning(s)}</p>
                <Field label="Value" name="value" value={s.value ?? ""} />
              </Action>
              <Action name="unset" title={`Give ${s.key} its default`} submit="Unset" command={() => command("configs unset", [kind, name, s.key])} />
            </>
          ))}
          <Search label="Search settings" />
          <Table
            label="Settings"
            rows={searched(configs, (s) => s.key).sort((a, b) => rank(a) - rank(b))}
            id={(s) => s.key}
            columns={[
              ["Setting", (s) => <><code>{s.key}</code><small class="long">{meaning(s).split(/(?<=\.) /)[0]}</small></>],
              ["Value", value],
              ["From", (s) => (s.source === "default" ? <span class="muted">default</span> : <Badge tone="plain">{s.source}</Badge>)],
              [">Actions", (s) => (
                <>
                  {s.source === kind && <Offer action="unset" on={s.key} class="button quiet" label={`Unset ${s.key}`}>Unset</Offer>}
                  {!s.readOnly && !s.sensitive && <Offer action="set" on={s.key} class="button quiet" label={`Change ${s.key}`}>Change</Offer>}
                </>
              )],
            ]}
          />
          <Shell of={describe} />
        </>
      )}
    </Show>
  );
}
