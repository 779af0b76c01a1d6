// The subjects of the schema registry, and their versions.

import type { VNode } from "preact";
import { useDocument } from "../api/polling";
import { path } from "../api/requests";
import { Card, Facts, Page } from "../parts/layout";
import { Loaded } from "../parts/states";
import { Table } from "../parts/table";
import { ValueCard } from "../parts/values";
import { visible } from "../text/format";

interface Version {
  version: number;
  id: number;
  guid: string;
  schemaType?: string;
  references?: { name: string; subject: string; version: number }[];
  schema: string;
}

/** Schemas change rarely. */
const pauseMs = (): number => 5000;

export function SubjectList(): VNode {
  const state = useDocument<string[]>("registry/subjects", pauseMs);
  return (
    <Page title="Schemas">
      <Card title="Subjects">
        <Loaded from={state}>
          {(subjects) => (
            <Table
              rows={subjects}
              empty="The registry has no subject. A serializer or `pyralog schema add` registers one."
              columns={[
                { title: "Subject", cell: (name) => <a href={path`#/schemas/${name}`}>{visible(name)}</a> },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}

function VersionDetails({ subject, version }: { subject: string; version: string }): VNode {
  const state = useDocument<Version>(path`registry/subjects/${subject}/versions/${version}`, pauseMs);
  const level = useDocument<{ compatibilityLevel: string }>(
    path`registry/config/${subject}?defaultToGlobal=true`,
    pauseMs,
  );
  return (
    <Loaded from={state}>
      {({ version, id, guid, schemaType = "AVRO", references = [], schema }) => (
        <>
          <Facts
            facts={{
              Version: version,
              Id: id,
              GUID: guid,
              Format: schemaType,
              Compatibility: level.data?.compatibilityLevel,
            }}
          />
          <ValueCard title="Schema" value={schema} />
          {references.length > 0 && (
            <Card title="References">
              <Table
                rows={references}
                empty=""
                columns={[
                  { title: "Name", cell: (one) => visible(one.name) },
                  {
                    title: "Subject",
                    cell: (one) => (
                      <a href={path`#/schemas/${one.subject}/${one.version}`}>{visible(one.subject)}</a>
                    ),
                  },
                  { title: "Version", number: (one) => one.version },
                ]}
              />
            </Card>
          )}
        </>
      )}
    </Loaded>
  );
}

export function SubjectView({ subject, version = "latest" }: { subject: string; version?: string }): VNode {
  const state = useDocument<number[]>(path`registry/subjects/${subject}/versions`, pauseMs);
  return (
    <Page title={visible(subject)}>
      <VersionDetails subject={subject} version={version} />
      <Card title="Versions">
        <Loaded from={state}>
          {(versions) => (
            <Table
              rows={[...versions].reverse()}
              empty=""
              columns={[
                {
                  title: "Version",
                  cell: (one) => <a href={path`#/schemas/${subject}/${one}`}>Version {one}</a>,
                },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
