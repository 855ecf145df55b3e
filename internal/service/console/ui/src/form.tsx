import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { reloadData } from "./api";
import { type Command, run } from "./command";
import { useActionDenial } from "./permissions";
import { type Query, navigate, href, hrefWith, route } from "./route";
import { type Children, Problem, ShellCommand } from "./ui";

export type Values = Record<string, string>;

const valuesOf = (form: HTMLFormElement) => Object.fromEntries(new FormData(form)) as Values;

interface FieldProps {
  label: string;
  name: string;
  /** The initial value of the field. */
  value?: string;
  hint?: string;
  required?: boolean;
  wide?: boolean;
  type?: "number" | "password" | "search";
  complete?: "username" | "current-password" | "new-password";
  /** Renders the field as a drop-down list. The options are a list of labels, or a map from values to labels. */
  options?: string[] | Record<string, string>;
  /** Renders the field as a text area with this number of rows. */
  rows?: number;
}

export function Field(p: FieldProps) {
  const id = useId();
  const control = useRef<HTMLInputElement & HTMLSelectElement & HTMLTextAreaElement>(null);
  const options = Array.isArray(p.options)
    ? p.options.map((text) => [text, text])
    : p.options && Object.entries(p.options);
  useLayoutEffect(() => void (control.current!.value = p.value ?? options?.[0]?.[0] ?? ""), [p.value]);
  const common = { id, ref: control, name: p.name, required: p.required };
  const textProps = { ...common, placeholder: p.hint, spellcheck: false, autocomplete: p.complete ?? "off" };
  return (
    <div class={p.rows ? "field full-width" : p.wide ? "field wide" : "field"}>
      <label for={id}>{p.label}</label>
      {options ? (
        <select {...common}>
          {options.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      ) : p.rows ? (
        <textarea {...textProps} rows={p.rows} />
      ) : (
        <input {...textProps} type={p.type as "text"} />
      )}
    </div>
  );
}

/** A form that stores its fields in the URL query when it is submitted. */
export function QueryForm(p: { submit: string; also?: Query; children: Children }) {
  const submit = (e: SubmitEvent) => {
    e.preventDefault();
    const link = hrefWith({ ...valuesOf(e.target as HTMLFormElement), ...p.also });
    if (link === hrefWith({})) reloadData();
    else navigate(link);
  };
  return (
    <form class="fields" onSubmit={submit}>
      {p.children}
      <button class="primary">{p.submit}</button>
    </form>
  );
}

/** Identifies an action, whose permissions are listed in permissions.ts. */
interface ActionProps {
  action: string;
  /** The item that the action applies to, if the page lists several. */
  on?: string;
  /** The path of the page that has the action. The default is the current page. */
  path?: string[];
  /** A principal that needs no permission. */
  owner?: string;
  children: Children;
}

const pending = <span hidden aria-busy="true" />;

/** Shows its children if the user may take the action, and nothing otherwise. */
export function IfPermitted(p: ActionProps) {
  const denial = useActionDenial(p.action, p.path ?? route().path, p.on, p.owner);
  return denial === undefined ? pending : denial ? null : <>{p.children}</>;
}

/** Shows its children if the user may take the action, and the reason otherwise. */
export function Permitted(p: ActionProps) {
  const denial = useActionDenial(p.action, p.path ?? route().path, p.on, p.owner);
  return denial === undefined ? pending : denial ? <Problem text={denial} /> : <>{p.children}</>;
}

/** A link that opens the Action named `action`. It is hidden unless the user may take the action. */
export function ActionLink(p: ActionProps & { class?: string; label?: string }) {
  const query = { do: p.action, on: p.on };
  const isHere = !p.path || href(p.path) === href(route().path);
  return (
    <IfPermitted {...p}>
      <a class={p.class ?? "button"} aria-label={p.label} href={isHere ? hrefWith(query) : href(p.path!, query)}>
        {p.children}
      </a>
    </IfPermitted>
  );
}

/** Returns a link to the current view with its Action form closed. */
export const closeActionLink = () => hrefWith({ do: "", on: "" });

/** Identifies the current page and the Action form that is open on it. */
function currentForm() {
  const { path, query } = route();
  return href(path, { do: query.do, on: query.on });
}

interface FormProps {
  title: string;
  submit?: string;
  /** Returns the equivalent moldau command. The form displays the command, and also runs it unless `perform` is set. */
  command?: (values: Values) => Command | string;
  /** Performs the action. If it returns a message, the form displays the message and stays open. */
  perform?: (values: Values) => Promise<string | void>;
  /** The name that the user must type to confirm an irreversible action. */
  confirm?: string;
  /** Returns the link to open after the action succeeds. */
  then?: (values: Values) => string;
  /** Output that appears above the buttons. */
  result?: Children;
  children?: Children;
}

/**
 * A form that modifies the cluster. It is shown while the URL query contains `do=name`. Following a link only opens the
 * form and never submits it. If the user may not take the action, the reason appears in place of the form.
 */
export function Action(p: FormProps & { name: string; owner?: string }) {
  const { query } = route();
  return query.do === p.name ? (
    <Permitted action={p.name} on={query.on} owner={p.owner}>
      <Form key={query.on} {...p} cancel={closeActionLink()} />
    </Permitted>
  ) : null;
}

export function Form(p: FormProps & { cancel?: string }) {
  const form = useRef<HTMLFormElement>(null);
  const [values, setValues] = useState<Values>();
  const [state, setState] = useState<{ busy?: boolean; message?: string; problem?: string }>({});
  const readValues = () => setValues(valuesOf(form.current!));
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    const element = form.current!;
    readValues();
    // If a page starts with several forms, the first one keeps the focus.
    if (p.cancel || !opener?.closest("form")) element.querySelector<HTMLElement>("input, select, textarea")?.focus();
    if (p.cancel && document.activeElement === opener) element.focus();
    return () => {
      // The form can close long after it was submitted. Leave the focus alone if the user has moved on.
      if (document.activeElement === document.body || element.contains(document.activeElement)) opener?.focus();
    };
  }, []);
  const submit = async (e: SubmitEvent) => {
    e.preventDefault();
    if (state.busy) return;
    const submitted = valuesOf(form.current!);
    const submittedAt = currentForm();
    setState({ busy: true });
    try {
      const message = await (p.perform ? p.perform(submitted) : run(p.command!(submitted) as Command));
      setState({ message: message || undefined });
      if (!message && currentForm() === submittedAt) navigate(p.then?.(submitted) ?? closeActionLink());
      reloadData();
    } catch (e) {
      setState({ problem: (e as Error).message });
    }
  };
  const equivalent = values && p.command?.(values);
  return (
    <form ref={form} class="card action" aria-label={p.title} tabIndex={-1} onInput={readValues} onSubmit={submit}>
      <h2>{p.title}</h2>
      <div class="fields">
        {p.children}
        {p.confirm && <Field label={`Type ${p.confirm} to confirm`} name="confirm" />}
      </div>
      {equivalent && <ShellCommand of={equivalent} />}
      {p.result}
      <Problem text={state.problem} />
      <div class="row">
        <button
          class={p.confirm ? "danger" : "primary"}
          disabled={!!p.confirm && values?.confirm !== p.confirm}
          aria-busy={state.busy}
        >
          {p.submit ?? p.title}
        </button>
        {p.cancel && (
          <a class="button" href={p.cancel}>
            {state.message ? "Close" : "Cancel"}
          </a>
        )}
        <span role="status">{state.busy ? "Working…" : state.message}</span>
      </div>
    </form>
  );
}
