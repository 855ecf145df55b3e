import { useRef, useState } from "preact/hooks";
import { session } from "./api";
import { href, route } from "./route";

const { own, all } = session.labels;
const colors = ["blue", "green", "purple", "orange", "teal", "pink"];

// A cluster without a name gets a color from its ID, so that two consoles side by side usually look different.
const color = own.color || colors[[...session.clusterId].reduce((sum, c) => sum + c.charCodeAt(0), 0) % colors.length];

/** Shows which cluster the console serves. If there are several, it is a button that opens links to all of them. */
export function Cluster() {
  const [open, setOpen] = useState(false);
  const button = useRef<HTMLButtonElement>(null);
  if (!own.name && !session.clusterId) return null;
  if (!all || all.length < 2)
    return (
      <span class="cluster" data-color={color} title={own.name ? "The cluster's name" : "The cluster's ID"}>
        <span class="swatch" />
        {own.name || <code>{session.clusterId}</code>}
      </span>
    );
  const onKeyDown = (e: KeyboardEvent) => {
    if (e.key !== "Escape" || !open) return;
    e.stopPropagation();
    setOpen(false);
    button.current!.focus();
  };
  const onFocusOut = (e: FocusEvent) =>
    (e.currentTarget as Element).contains(e.relatedTarget as Node | null) || setOpen(false);
  // Safari does not focus a button or a link on a click, so the menu itself must be able to take the focus.
  return (
    <div class="cluster" data-color={color} tabIndex={-1} onKeyDown={onKeyDown} onFocusOut={onFocusOut}>
      <button ref={button} aria-label={`Cluster ${own.name}`} aria-expanded={open} onClick={() => setOpen(!open)}>
        <span class="swatch" />
        {own.name}
      </button>
      {open && (
        <nav class="card" aria-label="Clusters">
          {all.map((c) => (
            // Keep only the section, because a topic or an open form belongs to this cluster.
            <a
              href={`../${c.name}/${href(route().path.slice(0, 1))}`}
              data-color={c.color}
              aria-current={c.name === own.name}
              onClick={() => setOpen(false)}
            >
              <span class="swatch" />
              {c.name}
            </a>
          ))}
        </nav>
      )}
    </div>
  );
}
