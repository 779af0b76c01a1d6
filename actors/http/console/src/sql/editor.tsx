// The SQL editor, made of CodeMirror.

import {
  acceptCompletion,
  autocompletion,
  type CompletionSource,
  closeCompletion,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import {
  keywordCompletionSource,
  PostgreSQL,
  StandardSQL,
  schemaCompletionSource,
} from "@codemirror/lang-sql";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, highlightSpecialChars, keymap, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { sqlName } from "../api/queries";

const THEME = EditorView.theme({
  "&": { maxHeight: "45vh" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "13.5px/1.6 var(--mono)" },
  ".cm-content": { minHeight: "140px", padding: "12px 10px", caretColor: "var(--text)" },
  ".cm-tooltip": { background: "var(--surface)", border: "1px solid var(--line)" },
});
const COLOURS = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: "var(--accent)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--warning)" },
  { tag: tags.comment, color: "var(--muted)" },
]);

export interface SqlTable {
  schema: string;
  name: string;
  columns: string[];
}

/** Offers tables, and the columns of the tables that the query names. */
function completions(tables: () => SqlTable[]): CompletionSource[] {
  const qualified: CompletionSource = (context) => {
    const entries = tables().map(({ schema, name, columns }) => [
      `${schema}.${name.replaceAll(".", "\\.")}`,
      columns,
    ]);
    return schemaCompletionSource({
      dialect: PostgreSQL,
      defaultSchema: "log",
      schema: Object.fromEntries(entries),
    })(context);
  };
  const unqualified: CompletionSource = (context) => {
    const word = context.matchBefore(/[.'"]?\w+/);
    if (!word || /^\W/.test(word.text)) return null;
    const query = context.state.doc.toString();
    const names = new Set(tables().flatMap(({ name, columns }) => (query.includes(name) ? columns : [])));
    return {
      from: word.from,
      options: [...names].map((label) => ({
        label,
        boost: 50,
        apply: /^[a-z_][a-z_\d]*$/.test(label) ? label : sqlName(label),
      })),
    };
  };
  return [qualified, unqualified, keywordCompletionSource(StandardSQL, true)];
}

interface EditorProps {
  /** Gets the editor, which holds the text. */
  view: { current: EditorView | null };
  tables: SqlTable[];
  onRun: () => void;
}

export function Editor(props: EditorProps): VNode {
  const frame = useRef<HTMLDivElement>(null);
  const latest = useRef(props);
  latest.current = props;
  useLayoutEffect(() => {
    const run = (): boolean => {
      closeCompletion(view);
      latest.current.onRun();
      return true;
    };
    const view = new EditorView({
      // Outside of a shadow root, CodeMirror adds a style element, which the content security policy forbids.
      parent: frame.current?.attachShadow({ mode: "open" }),
      extensions: [
        keymap.of([
          { key: "Mod-Enter", run },
          { key: "Ctrl-Enter", run },
          { key: "Tab", run: acceptCompletion },
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        autocompletion({ override: completions(() => latest.current.tables), icons: false }),
        history(),
        highlightSpecialChars(),
        placeholder("SELECT * FROM sys.logs"),
        StandardSQL,
        syntaxHighlighting(COLOURS),
        THEME,
        EditorView.lineWrapping,
        EditorView.contentAttributes.of({ "aria-label": "Query" }),
      ],
    });
    props.view.current = view;
    view.focus();
    return () => view.destroy();
  }, []);
  return <div class="editor" ref={frame} />;
}
