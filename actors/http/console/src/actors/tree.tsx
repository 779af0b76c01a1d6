// The live supervision tree of a Pyramid.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { change, parameter, queryString } from "../address";
import type { TreeNode } from "../api/documents";
import { pollDelayMs, useDocument } from "../api/polling";
import { request } from "../api/requests";
import { isPyramid, useNodes } from "../connection";
import { closeDialog, Dialog, Filter, Form, filtered } from "../parts/forms";
import { Badge, State } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { visible, whole } from "../text/format";

const OPEN_LEVELS = 2;
const INDENT_PX = 18;

interface TreeRow {
  actor: TreeNode;
  depth: number;
  isOpen: boolean;
}

const flatten = (actor: TreeNode): TreeNode[] => [actor, ...actor.children.flatMap(flatten)];
const hasTrouble = (actor: TreeNode): boolean =>
  actor.restarts > 0 || actor.last_error !== null || actor.children.some(hasTrouble);

/** The supervisors above a restarted actor open themselves, unless the user has closed them. */
function rowsOf(actor: TreeNode, depth: number, chosen: Map<string, boolean>): TreeRow[] {
  const isOpen = chosen.get(actor.path) ?? (depth < OPEN_LEVELS || actor.children.some(hasTrouble));
  return [
    { actor, depth, isOpen },
    ...(isOpen ? actor.children.flatMap((child) => rowsOf(child, depth + 1, chosen)) : []),
  ];
}

function Remarks({ actor: { last_error, details } }: TreeRow): VNode {
  if (last_error) return <span class="error">{visible(last_error, 2_000)}</span>;
  const text = visible(
    Object.entries(details)
      .map(([name, value]) => `${name}: ${value}`)
      .join(" · "),
    2_000,
  );
  return <small title={text}>{text}</small>;
}

function RestartDialog({ actor, onClose }: { actor: TreeNode; onClose: () => void }): VNode {
  const restart = async (): Promise<void> => {
    await request("restarts", { body: { path: actor.path, node: parameter("node") } });
    closeDialog();
  };
  return (
    <Dialog title="Restart actor" onClose={onClose}>
      <Form action="Kill it" destroys run={restart}>
        <p>
          This kills <code>{visible(actor.path)}</code>.{" "}
          {actor.restart === "temporary"
            ? "It is temporary, so no supervisor starts it again."
            : "Its supervisor starts it again, with the actors that depend on it."}{" "}
          Clients may have to repeat requests.
        </p>
      </Form>
    </Dialog>
  );
}

function Tree({ root }: { root: TreeNode }): VNode {
  const [restarting, setRestarting] = useState<TreeNode>();
  const [chosen, setChosen] = useState(new Map<string, boolean>());
  const isFlat = Boolean(parameter("filter") || parameter("restarted"));
  const matches = (): TreeNode[] =>
    filtered(flatten(root), ({ path, kind, state }) => `${path} ${kind} ${state}`).filter(
      ({ restarts }) => restarts || !parameter("restarted"),
    );
  const rows = isFlat
    ? matches().map((actor) => ({ actor, depth: 0, isOpen: false }))
    : rowsOf(root, 0, chosen);
  const name = ({ actor, depth, isOpen }: TreeRow): VNode => (
    <div class="branch" style={{ "--indent": `${depth * INDENT_PX}px` }}>
      {actor.children.length ? (
        <button
          type="button"
          class="bare"
          aria-expanded={isOpen}
          onClick={() => setChosen(new Map(chosen).set(actor.path, !isOpen))}
        >
          {visible(actor.id)} <small>{whole(actor.children.length)}</small>
        </button>
      ) : (
        <span>{visible(actor.id)}</span>
      )}
    </div>
  );
  const restartButton = ({ actor }: TreeRow): VNode | false =>
    actor !== root && (
      <button
        type="button"
        class="bare"
        aria-label={`Restart ${visible(actor.path)}`}
        onClick={() => setRestarting(actor)}
      >
        Restart
      </button>
    );
  return (
    <>
      {restarting && <RestartDialog actor={restarting} onClose={() => setRestarting(undefined)} />}
      <Table
        rows={rows}
        rowKey={({ actor }) => actor.path}
        pageRows={200}
        empty="No actor matches. Change the filter."
        columns={[
          { title: "Actor", cell: isFlat ? ({ actor }) => visible(actor.path) : name },
          { title: "Kind", cell: ({ actor }) => <small>{visible(actor.strategy ?? actor.kind)}</small> },
          { title: "State", cell: ({ actor }) => <State state={actor.state} /> },
          {
            title: "Restarts",
            kind: "number",
            cell: ({ actor }) => (actor.restarts ? <Badge tone="warning">{whole(actor.restarts)}</Badge> : 0),
          },
          { title: "Handled", kind: "number", cell: ({ actor }) => whole(actor.handled) },
          { title: "Waiting", kind: "number", cell: ({ actor }) => whole(actor.mailbox_depth) },
          { title: "Last error, or details", kind: "wide", cell: Remarks },
          { title: "Action", cell: restartButton },
        ]}
      />
    </>
  );
}

export function SupervisionTree(): VNode {
  const node = parameter("node");
  const pyramids = useNodes().data?.nodes.filter(isPyramid) ?? [];
  const tree = useDocument<TreeNode>(`actors${queryString({ node })}`, (root) =>
    pollDelayMs(2 * flatten(root).length),
  );
  return (
    <div class="card">
      <header>
        <label>
          Node
          <select
            value={node ?? pyramids.find(({ here }) => here)?.name}
            onChange={(event) => change({ node: event.currentTarget.value })}
          >
            {pyramids.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <div class="row">
          <label>
            <input
              type="checkbox"
              checked={Boolean(parameter("restarted"))}
              onChange={(event) => change({ restarted: event.currentTarget.checked ? 1 : undefined })}
            />
            Only restarted
          </label>
          <Filter label="Filter actors" />
        </div>
      </header>
      <Loaded from={tree}>{(root) => <Tree root={root} />}</Loaded>
    </div>
  );
}
