import { render } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { call, session } from "./api";
import { switchZone, utc } from "./format";
import { Keys, onKey, sectionLink, sections } from "./keys";
import { Access } from "./pages/access";
import { Broker, Brokers } from "./pages/brokers";
import { Group, Groups } from "./pages/groups";
import { Login } from "./pages/login";
import { Overview } from "./pages/overview";
import { OneRecord } from "./pages/record";
import { Reset } from "./pages/reset";
import { Subject, Subjects } from "./pages/schemas";
import { Topic, Topics } from "./pages/topics";
import { Transaction, Transactions } from "./pages/transactions";
import { href, route } from "./route";
import { Badge, Page, Problem } from "./ui";

function View({ path: [section, name, part, partition, offset] }: { path: (string | undefined)[] }) {
  const [error] = useErrorBoundary(reportError);
  if (error) return <Page title="This page has failed"><Problem text={`${error}\nThat is a bug in Moldau. The other pages still work.`} /></Page>;
  if (!session.principal) return <Login />;
  switch (section) {
    case undefined:
      return <Overview />;
    case "topics":
      if (name && partition && offset) return <OneRecord topic={name} partition={partition} offset={offset} />;
      return name ? <Topic name={name} part={part} /> : <Topics />;
    case "groups":
      if (name === undefined) return <Groups />;
      return part === "reset" ? <Reset group={name} /> : <Group name={name} />;
    case "schemas":
      return name ? <Subject name={name} /> : <Subjects />;
    case "brokers":
      return name ? <Broker id={name} /> : <Brokers />;
    case "access":
      return <Access part={name} />;
    case "transactions":
      return name ? <Transaction id={name} /> : <Transactions />;
    case "keys":
      return <Keys />;
    default:
      return <Page title="There is no such page"><a href={href([])}>To the overview</a></Page>;
  }
}

const toHeading = () => document.querySelector("h1")?.focus();

function App() {
  const { path } = route();
  // The tabs of a page are one view, and keep the focus.
  const view = href(path[0] === "access" ? ["access"] : path[0] === "topics" && path.length === 3 ? path.slice(0, 2) : path);
  const previous = useRef(view);
  useLayoutEffect(() => {
    if (previous.current !== view && !route().query.do) scrollTo(0, 0), toHeading();
    previous.current = view;
  }, [view]);
  return (
    <>
      <header>
        <button class="skip" onClick={toHeading}>Skip to the content</button>
        <a class="brand" href={href([])}>Moldau</a>
        {session.principal && (
          <>
            <nav class="tabs" aria-label="Console">
              {Object.values(sections).map((name) => (
                <a href={sectionLink(name)} aria-current={sectionLink(name) === href(path.slice(0, 1)) && "page"}>{name}</a>
              ))}
            </nav>
            <div class="row who">
              {session.readOnly && <Badge tone="warn">Read-only</Badge>}
              <button class="quiet" title="Switch between UTC and local time" onClick={() => (switchZone(), draw())}>{utc ? "UTC" : "Local time"}</button>
              <a class="button quiet" href={href(["keys"])}>Keys</a>
              <span title="Whose rights apply">{session.principal}</span>
              {(session.password || session.oidc) && <button class="quiet" onClick={() => call("session", "DELETE").then(() => location.reload())}>Log out</button>}
            </div>
          </>
        )}
      </header>
      <main><View key={view} path={path} /></main>
    </>
  );
}

const draw = () => render(<App />, document.body);

document.body.replaceChildren();
addEventListener("hashchange", draw);
addEventListener("keydown", onKey);
draw();
