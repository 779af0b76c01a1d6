// The two tabs about actors.

import type { VNode } from "preact";
import { Page, Tabs } from "../parts/layout";
import { DurableActors } from "./durable";
import { SupervisionTree } from "./tree";
import { Waiting } from "./waiting";

export function ActorsView({ isDurable }: { isDurable: boolean }): VNode {
  return (
    <Page title="Actors">
      <Tabs
        links={{ "Supervision tree": "#/actors", "Durable actors": "#/actors/durable" }}
        current={isDurable ? "Durable actors" : "Supervision tree"}
      />
      {isDurable && <Waiting />}
      {isDurable ? <DurableActors /> : <SupervisionTree />}
    </Page>
  );
}
