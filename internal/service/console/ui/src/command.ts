// Each operation of the server has the name and the parameters of a moldau command, so a page can show that command.

import { type Loaded, request, session, useLoad } from "./api";

type Value = string | number | boolean | undefined;

export interface Command {
  name: string;
  args: string[];
  flags: [name: string, value: string | true][];
}

interface Output<T> {
  result?: T;
  problem?: string;
}

/** A command of `moldau`. Flags that are empty or false are left out; a list repeats its flag. */
export function command(name: string, args: (string | number)[] = [], flags: Record<string, Value | Value[]> = {}): Command {
  const given: Command["flags"] = [];
  for (const [flag, values] of Object.entries(flags)) {
    for (const value of [values].flat()) if (value || value === 0) given.push([flag, value === true || String(value)]);
  }
  return { name, args: args.map(String), flags: given };
}

/** A text as one word of a shell. */
export const word = (text: string) => (/^[\w+=.,:/@%-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** The flags that send a command to the cluster of this console. */
function clusterFlags(c: Command): string[] {
  const schemas = c.flags.some(([name, value]) => name.endsWith("-as") && String(value).startsWith("schema"));
  const registry = `--registry ${word(new URL("registry", document.baseURI).href)}`;
  return [`-b ${word(session.brokers)}`, ...(schemas || c.name.startsWith("schemas ") ? [registry] : [])];
}

/** The command as it is typed. A string is a complete command line, which already names the cluster. */
export function line(c: Command | string): string {
  if (typeof c === "string") return c;
  const flags = c.flags.map(([name, value]) => (value === true ? `--${name}` : `--${name} ${word(value)}`));
  flags.push(...clusterFlags(c));
  const args = c.args.map(word);
  return ["moldau", c.name, ...(c.args.some((arg) => arg.startsWith("-")) ? [...flags, "--", ...args] : [...args, ...flags])].join(" ");
}

function commandURL(c: Command): string {
  const query = [...c.args.map((arg) => ["arg", arg]), ...c.flags.map(([name, value]) => [name, String(value)])];
  return `api/v1/${c.name.replace(" ", "/")}?${new URLSearchParams(query)}`;
}

/** Runs a command that changes something; input is its standard input. */
export async function run(c: Command, input?: string): Promise<void> {
  const { problem } = await request<Output<unknown>>(commandURL(c), "POST", { input });
  if (problem) throw new Error(problem);
}

/** The result of a command that changes nothing, kept fresh as by useLoad. */
export function useCommand<T>(c: Command | undefined, everyMs?: number): Loaded<T> {
  const { data, problem } = useLoad<Output<T>>(c && commandURL(c), everyMs);
  return { data: data?.result, problem: problem ?? data?.problem };
}
