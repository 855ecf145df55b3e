import { Form, closeActionLink } from "./form";
import { navigate, href, route } from "./route";
import { Page, Table } from "./ui";

/** The sections of the console, indexed by the shortcut key that follows "g". */
export const sections = {
  o: "Overview",
  f: "Data flow",
  t: "Topics",
  g: "Groups",
  p: "Streams",
  q: "SQL",
  s: "Schemas",
  c: "Connectors",
  b: "Brokers",
  r: "Store",
  i: "Tables",
  m: "Moves",
  d: "Doctor",
  a: "Access",
  x: "Transactions",
};

export const sectionLink = (name: string) =>
  href(name === sections.o ? [] : [name === sections.f ? "flow" : name.toLowerCase()]);

const enabled = () => localStorage.getItem("moldau.keys") !== "off";

let afterG = false;

export function onKey(e: KeyboardEvent) {
  const target = e.target as HTMLElement;
  const typing = target.matches("input, select, textarea");
  const section = afterG && sections[e.key as keyof typeof sections];
  afterG = false;
  if (e.key === "Escape" && route().query.do) navigate(closeActionLink());
  else if (e.key === "Escape" && typing) target.blur();
  else if (typing || e.ctrlKey || e.metaKey || e.altKey || !enabled()) return;
  else if (section) navigate(sectionLink(section));
  else if (e.key === "g") afterG = true;
  else if (e.key === "?") navigate(href(["keys"]));
  else if (e.key === "/") document.querySelector<HTMLElement>("input[type=search]")?.focus();
  else if (e.key === "j" || e.key === "k") {
    const rows = [...document.querySelectorAll("tbody tr:has(a)")];
    rows[rows.findIndex((row) => row.contains(target)) + (e.key === "j" ? 1 : -1)]?.querySelector("a")!.focus();
  } else return;
  e.preventDefault();
}

export function Shortcuts() {
  const keys = [
    ["/", "Search"],
    ["j k", "Next and previous row"],
    ["Enter", "Open the row"],
    ["Esc", "Leave a field or close a form"],
    ...Object.entries(sections).map(([key, name]) => [`g ${key}`, `Go to ${name}`]),
    ["?", "Show keyboard shortcuts"],
  ];
  const toggle = async () => {
    localStorage.setItem("moldau.keys", enabled() ? "off" : "on");
    location.reload();
  };
  return (
    <Page title="Keyboard shortcuts">
      <Table
        label="Shortcuts"
        rows={keys}
        columns={[
          ["Keys", ([keys]) => keys.split(" ").map((key) => <kbd>{key}</kbd>)],
          ["Action", ([, action]) => action],
        ]}
      />
      <Form
        title={`Shortcuts are ${enabled() ? "enabled" : "disabled"}`}
        submit={enabled() ? "Disable shortcuts" : "Enable shortcuts"}
        perform={toggle}
      >
        <p>Single-key shortcuts can interfere with speech input.</p>
      </Form>
    </Page>
  );
}
