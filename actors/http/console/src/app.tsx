// The entry point: the navigation, and the view of each address.

import { render, type VNode } from "preact";
import { useErrorBoundary } from "preact/hooks";
import { AccessView } from "./access/view";
import { ActorsView } from "./actors/view";
import { usePath } from "./address";
import { token } from "./api/requests";
import { BackupView } from "./backups/view";
import { ConnectionNotice } from "./connection";
import { CoordinationView } from "./coordination/view";
import { GroupView } from "./groups/group";
import { GroupList } from "./groups/list";
import { logOut, WithLogin } from "./login";
import { LogList } from "./logs/list";
import { LogView } from "./logs/log";
import { MirrorView } from "./mirrors/view";
import { Overview } from "./overview/view";
import { Empty } from "./parts/states";
import { ProgramList } from "./programs/list";
import { ProgramView } from "./programs/program";
import { SubjectList, SubjectView } from "./schemas/view";
import { SqlView } from "./sql/view";
import { visible } from "./text/format";

const THEME_KEY = "pyralog-theme";
/** The path, the label and the outline of the icon. */
const SECTIONS = [
  ["", "Overview", "M2 10h4l2.5-6 3 12 2.5-6h4"],
  ["logs", "Logs", "M3 5h14M3 10h14M3 15h8"],
  ["sql", "SQL", "M3 5l5 5-5 5M10 15h7"],
  ["schemas", "Schemas", "M7 3Q5 3 5 6v2l-2 2 2 2v2q0 3 2 3M13 3q2 0 2 3v2l2 2-2 2v2q0 3-2 3"],
  ["groups", "Groups", "M2 10h16M6 10l5-6h7M6 10l5 6h7"],
  ["actors", "Actors", "M8 3h4v4H8zM2 13h4v4H2zM14 13h4v4h-4zM10 7v3M4 13v-3h12v3"],
  ["programs", "Programs", "M6 3q-6 7 0 14M14 3q6 7 0 14M8 6l4 8M10 10l-2 4"],
  ["coordination", "Coordination", "M7 17l1-11 2-3 2 3 1 11zM4 17h12"],
  ["backups", "Backups", "M2 4h16v4H2zM4 8v9h12V8M8 11h4"],
  ["mirrors", "Mirrors", "M2 5h5v10H2zM13 5h5v10h-5zM7 10h6M11 8l2 2-2 2"],
  ["access", "Access", "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3M10 12v2"],
];

function switchTheme(): void {
  const { style } = document.documentElement;
  const isDark = style.colorScheme
    ? style.colorScheme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  style.colorScheme = isDark ? "light" : "dark";
  localStorage.setItem(THEME_KEY, style.colorScheme);
}

function View({ path: [section = "", name, tab], user }: { path: string[]; user: string }): VNode {
  const [fault] = useErrorBoundary(reportError);
  if (fault) return <Empty text={`This view has failed: ${fault}. Reload the page.`} />;
  switch (section) {
    case "":
      return <Overview />;
    case "logs":
      return name ? <LogView key={name} name={name} tab={tab} /> : <LogList />;
    case "sql":
      return <SqlView user={user} />;
    case "groups":
      return name ? <GroupView name={name} /> : <GroupList />;
    case "actors":
      return <ActorsView isDurable={name === "durable"} />;
    case "programs":
      return name ? <ProgramView name={name} /> : <ProgramList />;
    case "coordination":
      return <CoordinationView />;
    case "backups":
      return <BackupView />;
    case "schemas":
      return name ? <SubjectView key={name} subject={name} version={tab} /> : <SubjectList />;
    case "mirrors":
      return <MirrorView />;
    case "access":
      return <AccessView tab={name} user={user} />;
    default:
      return <Empty text="This address has no view. Choose one in the menu." />;
  }
}

function Console({ user }: { user: string }): VNode {
  const path = usePath();
  return (
    <div class="console">
      <aside>
        <button type="button" class="skip" onClick={() => document.querySelector("main")?.focus()}>
          Skip the menu
        </button>
        <div class="brand">
          <img src="console/icon.svg" alt="" />
          Pyralog
        </div>
        <nav aria-label="Menu">
          {SECTIONS.map(([section, label, icon]) => (
            <a key={section} href={`#/${section}`} aria-current={section === path[0] ? "page" : undefined}>
              <svg viewBox="0 0 20 20" aria-hidden="true">
                <path d={icon} />
              </svg>
              {label}
            </a>
          ))}
        </nav>
        <div class="account">
          {user !== "ANONYMOUS" && <small>{visible(user)}</small>}
          {token.get() && (
            <button type="button" onClick={() => logOut(user)}>
              Log out
            </button>
          )}
          <button type="button" onClick={switchTheme}>
            Switch theme
          </button>
        </div>
      </aside>
      <main tabIndex={-1}>
        <ConnectionNotice />
        <View key={path.slice(0, 2).join("/")} path={path} user={user} />
      </main>
    </div>
  );
}

document.documentElement.style.colorScheme = localStorage.getItem(THEME_KEY) ?? "";
render(<WithLogin>{(user) => <Console user={user} />}</WithLogin>, document.body);
