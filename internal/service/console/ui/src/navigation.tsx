import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useDenial } from "./permissions";
import { type Section, sectionGroups, sectionLink, sections } from "./sections";

/** Links to all sections. It is a sidebar on a wide screen, and a menu that a button opens on a narrow one. */
export function Navigation({ current = "" }: { current?: string }) {
  const [isOpen, setOpen] = useState(false);
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => setOpen(false), [current]);
  // The button takes the focus, because the focused link is about to be hidden.
  const close = () => {
    button.current!.focus();
    setOpen(false);
  };
  const onKeyDown = (e: KeyboardEvent) => {
    if (e.key !== "Escape" || !isOpen) return;
    e.stopPropagation();
    close();
  };
  return (
    <nav class="sections" aria-label="Console" onKeyDown={onKeyDown}>
      <button ref={button} aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu <span class="muted">{sections.find((s) => s.path === current)?.title}</span>
      </button>
      <div>
        {Object.entries(sectionGroups).map(([group, members]) => (
          <div role={group ? "group" : undefined} aria-label={group || undefined}>
            {group && <small aria-hidden="true">{group}</small>}
            {members.map((s) => (
              <SectionLink to={s} isCurrent={s.path === current} onClick={close} />
            ))}
          </div>
        ))}
      </div>
    </nav>
  );
}

function SectionLink(p: { to: Section; isCurrent: boolean; onClick(): void }) {
  if (useDenial(p.to.needs ?? []) && !p.isCurrent) return null;
  return (
    <a href={sectionLink(p.to)} aria-current={p.isCurrent && "page"} onClick={p.onClick}>
      {p.to.title}
    </a>
  );
}
