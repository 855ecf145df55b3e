import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { changed, session } from "./api";
import { type Command, run } from "./command";
import { type Query, go, here, route } from "./route";
import { type Children, Problem, Shell } from "./ui";

export type Values = Record<string, string>;

const valuesOf = (form: HTMLFormElement) => Object.fromEntries(new FormData(form)) as Values;

interface FieldProps {
  label: string;
  name: string;
  /** What it holds at first. */
  value?: string;
  hint?: string;
  required?: boolean;
  wide?: boolean;
  type?: "number" | "password" | "search";
  complete?: "username" | "current-password" | "new-password";
  /** Makes it a choice: of texts, or of values with their texts. */
  options?: string[] | Record<string, string>;
  /** Makes it take several lines. */
  rows?: number;
}

export function Field(p: FieldProps) {
  const id = useId();
  const control = useRef<HTMLInputElement & HTMLSelectElement & HTMLTextAreaElement>(null);
  const options = Array.isArray(p.options) ? p.options.map((text) => [text, text]) : p.options && Object.entries(p.options);
  useLayoutEffect(() => void (control.current!.value = p.value ?? options?.[0]?.[0] ?? ""), [p.value]);
  const common = { id, ref: control, name: p.name, required: p.required };
  const typed = { ...common, placeholder: p.hint, spellcheck: false, autocomplete: p.complete ?? "off" };
  return (
    <div class={p.rows ? "field whole" : p.wide ? "field wide" : "field"}>
      <label for={id}>{p.label}</label>
      {options ? (
        <select {...common}>{options.map(([value, text]) => <option key={value} value={value}>{text}</option>)}</select>
      ) : p.rows ? (
        <textarea {...typed} rows={p.rows} />
      ) : (
        <input {...typed} type={p.type as "text"} />
      )}
    </div>
  );
}

/** A form whose fields go into the URL. */
export function Ask(p: { submit: string; also?: Query; children: Children }) {
  const submit = (e: SubmitEvent) => {
    e.preventDefault();
    const link = here({ ...valuesOf(e.target as HTMLFormElement), ...p.also });
    if (link === here({})) changed();
    else go(link);
  };
  return (
    <form class="fields" onSubmit={submit}>
      {p.children}
      <button class="primary">{p.submit}</button>
    </form>
  );
}

/** Opens the Action of that name, for one thing `on` the page if it has several. */
export function Offer(p: { action: string; on?: string; class?: string; label?: string; children: Children }) {
  return session.readOnly ? null : <a class={p.class ?? "button"} aria-label={p.label} href={here({ do: p.action, on: p.on })}>{p.children}</a>;
}

/** A link to this view without its open Action. */
export const closed = () => here({ do: "", on: "" });

interface FormProps {
  title: string;
  submit?: string;
  /** What is shown, and run unless there is `perform`. */
  command?: (values: Values) => Command | string;
  /** Does it; a text that it gives is shown, and the form stays. */
  perform?: (values: Values) => Promise<string | void>;
  /** The name that must be typed first, for what cannot be undone. */
  confirm?: string;
  /** Where to go afterwards. */
  then?: (values: Values) => string;
  children?: Children;
}

/** A change, shown while the URL says `do=name`. A link opens it and never does it. */
export function Action(p: FormProps & { name: string }) {
  const { query } = route();
  return query.do === p.name && !session.readOnly ? <Form key={query.on} {...p} cancel={closed()} /> : null;
}

export function Form(p: FormProps & { cancel?: string }) {
  const form = useRef<HTMLFormElement>(null);
  const [values, setValues] = useState<Values>();
  const [state, setState] = useState<{ busy?: boolean; said?: string; problem?: string }>({});
  const read = () => setValues(valuesOf(form.current!));
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    read();
    form.current!.querySelector<HTMLElement>("input, select, textarea")?.focus();
    if (p.cancel && document.activeElement === opener) form.current!.focus();
    return () => opener?.focus();
  }, []);
  const submit = async (e: SubmitEvent) => {
    e.preventDefault();
    if (state.busy) return;
    const given = valuesOf(form.current!);
    setState({ busy: true });
    try {
      const said = await (p.perform ? p.perform(given) : run(p.command!(given) as Command));
      setState({ said: said || undefined });
      if (!said) go(p.then?.(given) ?? closed());
      changed();
    } catch (e) {
      setState({ problem: (e as Error).message });
    }
  };
  return (
    <form ref={form} class="card action" aria-label={p.title} tabIndex={-1} onInput={read} onSubmit={submit}>
      <h2>{p.title}</h2>
      <div class="fields">
        {p.children}
        {p.confirm && <Field label={`Type ${p.confirm} to confirm`} name="confirm" />}
      </div>
      {values && p.command && <Shell of={p.command(values)} />}
      <Problem text={state.problem} />
      <div class="row">
        <button class={p.confirm ? "danger" : "primary"} disabled={!!p.confirm && values?.confirm !== p.confirm}>{p.submit ?? p.title}</button>
        {p.cancel && <a class="button" href={p.cancel}>{state.said ? "Close" : "Cancel"}</a>}
        <span role="status">{state.busy ? "Working…" : state.said}</span>
      </div>
    </form>
  );
}
