// The form for new rules. It reads names as `pyralog grant` does.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../api/requests";
import { type Fields, Form } from "../parts/forms";
import type { Rule } from "./documents";

const CLUSTER_NAME = "kafka-cluster";
/** The operations that have an effect on each type of resource. */
const OPERATIONS = {
  log: ["describe", "read", "write", "create", "delete", "alter", "describe-configs", "alter-configs", "all"],
  group: ["describe", "read", "delete", "all"],
  "transactional-id": ["describe", "write", "all"],
  cluster: ["describe", "create", "alter", "describe-configs", "alter-configs", "all"],
  counter: ["describe", "write", "create", "alter", "all"],
  lease: ["describe", "write", "all"],
  subject: ["describe", "read", "write", "delete", "alter-configs", "all"],
  actor: ["describe", "read", "write", "all"],
  program: ["describe", "read", "write", "alter", "delete", "all"],
  service: ["write", "all"],
};
type Resource = keyof typeof OPERATIONS;

const principal = (who: string): string =>
  /^program:/i.test(who) ? who.replace(/^program:/i, "Program:") : who.replace(/^(user:)?/i, "User:");

function readRules(resource: Resource, field: Fields): Rule[] {
  const pattern = resource === "cluster" ? CLUSTER_NAME : field("name").trim();
  if (pattern.slice(0, -1).includes("*"))
    throw new ApiError("invalid-input", "a name can have * only at its end");
  if (resource === "log" && /[, ]/.test(pattern))
    throw new ApiError("invalid-input", "no log can have this name; add the rules for one log at a time");
  const operations = OPERATIONS[resource].filter((operation) => field(operation));
  if (!operations.length) throw new ApiError("invalid-input", "choose at least one operation");
  const prefix = pattern !== "*" && pattern.endsWith("*");
  return operations.map((operation) => ({
    principal: principal(field("who").trim()),
    resource,
    name: prefix ? pattern.slice(0, -1) : pattern,
    prefix,
    operation,
    deny: field("effect") === "deny",
    host: field("host").trim() || "*",
  }));
}

export function GrantForm({ user, add }: { user?: string; add: (rules: Rule[]) => Promise<void> }): VNode {
  const [resource, setResource] = useState<Resource>("log");
  const [denies, setDenies] = useState(false);
  return (
    <Form
      action={denies ? "Deny" : "Allow"}
      destroys={denies}
      run={async (field) => add(readRules(resource, field))}
    >
      <label>
        Who
        <input
          name="who"
          required
          autocomplete="off"
          placeholder="a user, Program:NAME, or * for all users"
          defaultValue={user}
        />
      </label>
      <div class="pair">
        <label>
          Effect
          <select name="effect" onChange={(event) => setDenies(event.currentTarget.value === "deny")}>
            <option>allow</option>
            <option>deny</option>
          </select>
        </label>
        <label>
          Resource
          <select name="resource" onChange={(event) => setResource(event.currentTarget.value as Resource)}>
            {Object.keys(OPERATIONS).map((type) => (
              <option key={type}>{type}</option>
            ))}
          </select>
        </label>
      </div>
      {resource !== "cluster" && (
        <label>
          Name
          <input
            name="name"
            required
            autocomplete="off"
            placeholder="a name, a prefix such as orders*, or *"
          />
        </label>
      )}
      <fieldset key={resource} class="row">
        <legend>Operations</legend>
        {OPERATIONS[resource].map((operation) => (
          <label key={operation}>
            <input name={operation} type="checkbox" />
            {operation}
          </label>
        ))}
      </fieldset>
      <label>
        Only from this IP address (optional)
        <input name="host" autocomplete="off" />
      </label>
      {denies && (
        <p>
          A denial overrides all other rules, also on open connections. It can lock out everyone but admin.
        </p>
      )}
      {!denies && resource === "cluster" && (
        <p>Whoever may alter the cluster can change all users and rules.</p>
      )}
    </Form>
  );
}
