// Durable actors with their states and timers. A search can read all of them, so it is not repeated.

import type { VNode } from "preact";
import { change, parameter } from "../address";
import { ONCE, usePolled } from "../api/polling";
import { runQuery, sqlText } from "../api/queries";
import { path } from "../api/requests";
import { type Fields, onSubmit } from "../parts/forms";
import { Loaded } from "../parts/states";
import { ResultTable } from "../sql/result";

const ACTORS_MAX = 500;
const COLUMNS =
  'kind AS "Kind", key AS "Key", state AS "State", changed AS "Changed (UTC)", next_timer AS "Next timer (UTC)"';

export function DurableActors(): VNode {
  const name = parameter("name");
  const condition = name ? `\nWHERE contains(kind || '/' || key, ${sqlText(name)})` : "";
  const query = `SELECT ${COLUMNS}\nFROM sys.durable_actors${condition}\nLIMIT ${ACTORS_MAX}`;
  const found = usePolled(query, (signal) => runQuery(query, signal), ONCE);
  const search = (field: Fields): void => {
    change({ name: field("name") || undefined });
    found.refresh();
  };
  return (
    <div class="card">
      <header>
        <form class="row" onSubmit={onSubmit(search)}>
          <label>
            Name contains
            <input name="name" placeholder="kind/key" defaultValue={name} />
          </label>
          <button type="submit">Search</button>
        </form>
        <a class="button" href={path`#/sql?query=${query}`}>
          Open in SQL
        </a>
      </header>
      <Loaded from={found}>
        {(result) => (
          <>
            {(result.rows.length === ACTORS_MAX || !result.done) && (
              <p class="notice plain">There may be more actors. Search for a name, or use SQL.</p>
            )}
            <ResultTable
              {...result}
              empty={
                name
                  ? "No actor has such a name. Change the search."
                  : "There is no durable actor that you may see. A program defines one with `:durable true`."
              }
            />
          </>
        )}
      </Loaded>
    </div>
  );
}
