// The frames of all views.

import type { ComponentChildren, VNode } from "preact";
import { useEffect } from "preact/hooks";
import { visible } from "../text/format";

interface Titled {
  title: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, parent, actions, children }: Titled & { parent?: string }): VNode {
  useEffect(() => {
    document.title = `${visible(title)} · Pyralog`;
    // The element that had the focus may have left with the previous view.
    if (document.activeElement === document.body)
      document.querySelector("main")?.focus({ preventScroll: true });
  }, [title]);
  return (
    <>
      <header class="page-head">
        <h1>
          {parent && <a href={`#/${parent.toLowerCase()}`}>{parent}</a>}
          {visible(title)}
        </h1>
        <div class="row">{actions}</div>
      </header>
      {children}
    </>
  );
}

export function Card({ title, actions, children }: Titled): VNode {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <div class="row">{actions}</div>
      </header>
      {children}
    </section>
  );
}

/** `links` has the address of each label. */
export function Tabs({ links, current }: { links: Record<string, string>; current: string }): VNode {
  return (
    <nav class="tabs" aria-label="Tabs">
      {Object.entries(links).map(([label, href]) => (
        <a key={label} href={href} aria-current={label === current ? "page" : undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
}

export function Facts({ facts }: { facts: Record<string, ComponentChildren> }): VNode {
  return (
    <dl class="facts">
      {Object.entries(facts).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value ?? "–"}</dd>
        </div>
      ))}
    </dl>
  );
}

export type Tone = "good" | "warning" | "bad" | "plain";

export function Badge({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

const STATE_TONES: [RegExp, Tone][] = [
  [/^(running|up|stable|serving|leading|following|ready|current|promoted)$/i, "good"],
  [/fail|down|unreachable|stopped|dead|denied|blocked/i, "bad"],
  [/rebalance|reconciling|starting|paused|busy|retrying/i, "warning"],
];

export function State({ state }: { state: string }): VNode {
  return <Badge tone={STATE_TONES.find(([pattern]) => pattern.test(state))?.[1]}>{visible(state)}</Badge>;
}
