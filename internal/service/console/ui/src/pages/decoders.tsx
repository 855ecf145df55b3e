import { useId, useState } from "preact/hooks";
import type { Part } from "../columns";
import { Field } from "../form";
import { route } from "../route";
import { Problem } from "../ui";

const decoders = {
  "": "Automatic",
  text: "Text",
  json: "JSON",
  schema: "Schema registry",
  protobuf: "Protobuf file",
  hex: "Hex",
  base64: "Base64",
  short: "Short",
  integer: "Integer",
  long: "Long",
  float: "Float",
  double: "Double",
  uuid: "UUID",
};

const windowDecoders = {
  window: "Time window",
  "window:integer": "Time window, integer",
  "window:long": "Time window, long",
  session: "Session window",
  "session:integer": "Session window, integer",
  "session:long": "Session window, long",
};

/** The server accepts 256 KiB of JSON, in which each line break and each quote of the file takes two bytes. */
const maxProtoBytes = 200 << 10;

export interface ProtoFile {
  name: string;
  text: string;
}

/** Returns the .proto file of a topic, which only this browser stores, and a function that replaces it. */
export function useProtoFile(topic: string): [ProtoFile | null, (file: ProtoFile) => void] {
  const key = `moldau.proto.${topic}`;
  const [file, setFile] = useState<ProtoFile | null>(() => JSON.parse(localStorage.getItem(key) ?? "null"));
  const replace = (file: ProtoFile) => {
    setFile(file);
    try {
      localStorage.setItem(key, JSON.stringify(file));
    } catch {
      // The storage is full, so the file is used only until the page is left.
    }
  };
  return [file, replace];
}

export const usesProtoFile = (part: Part) => !!route().query[`${part}_as`]?.endsWith("protobuf");

/** Returns the decoder that the URL selects, in the syntax of --key-as and --value-as. */
export function decoderOf(part: Part) {
  const { [`${part}_as`]: decoder, [`${part}_message`]: message } = route().query;
  return usesProtoFile(part) && message ? `${decoder}:${message}` : decoder;
}

export function DecoderField({ part }: { part: Part }) {
  const value = route().query[`${part}_as`] ?? "";
  const options: Record<string, string> = part === "key" ? { ...decoders, ...windowDecoders } : { ...decoders };
  options[value] ??= value;
  return <Field label={part === "key" ? "Key decoder" : "Value decoder"} name={`${part}_as`} {...{ value, options }} />;
}

/** The fields for a .proto file and for the names of its messages. */
export function ProtoFields(p: { file: ProtoFile | null; onFile: (file: ProtoFile) => void }) {
  const id = useId();
  const [problem, setProblem] = useState("");
  const { query } = route();
  const read = async (file?: File) => {
    const isTooLarge = !!file && file.size > maxProtoBytes;
    setProblem(isTooLarge ? "The file is larger than 200 KiB. Remove the messages that you do not need." : "");
    if (file && !isTooLarge) p.onFile({ name: file.name, text: await file.text() });
  };
  return (
    <div class="fields full-width">
      <div class="field">
        <label for={id}>{p.file ? `Protobuf file (now ${p.file.name})` : "Protobuf file (.proto)"}</label>
        <input id={id} type="file" accept=".proto" onChange={(e) => read(e.currentTarget.files![0])} />
      </div>
      {usesProtoFile("key") && (
        <Field label="Key message" name="key_message" value={query.key_message} hint="the first in the file" />
      )}
      {usesProtoFile("value") && (
        <Field label="Value message" name="value_message" value={query.value_message} hint="the first in the file" />
      )}
      <Problem text={problem} />
    </div>
  );
}
