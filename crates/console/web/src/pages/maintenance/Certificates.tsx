import type { NodeCertificate } from "../../api";
import { call } from "../../client";
import { plural, seconds, secondsUntil, timestamp } from "../../format";
import { useResource } from "../../hooks/useResource";
import { Card } from "../../ui/Card";
import { Prose } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";
import { Report, type TopicProps } from "./Report";

/** Nodes warn 30 days ahead too. */
const WARNING_SECONDS = 30 * 86_400;

/** Further warnings are collapsed. */
const WARNINGS_MAX = 5;

export function Certificates({ everyMs }: TopicProps) {
  const report = useResource(() => call("GET /v1/admin/certificates"), { everyMs });
  return (
    <Card
      title="Certificates"
      hint="Nodes load renewed certificates without a restart. The first to expire is at the top."
    >
      <Report from={report}>
        {(rows) => (
          <>
            <Warnings all={rows.flatMap(({ node, warnings }) => warnings.map((warning) => `${node}: ${warning}`))} />
            <Table
              rows={rows.toSorted((a, b) => (a.expires_at ?? "").localeCompare(b.expires_at ?? ""))}
              id={(row) => row.node}
              columns={[
                { title: "Node", cell: (row) => row.node },
                { title: "Valid for", cell: validity },
                { title: "Expires", cell: (row) => (row.expires_at ? timestamp(row.expires_at) : "–") },
              ]}
            />
          </>
        )}
      </Report>
    </Card>
  );
}

function Warnings({ all }: { all: string[] }) {
  const notes = all.map((warning) => (
    <p key={warning} class="note warn">
      <Prose text={warning} />
    </p>
  ));
  return (
    <>
      {notes.slice(0, WARNINGS_MAX)}
      {notes.length > WARNINGS_MAX && (
        <details>
          <summary>{plural(notes.length - WARNINGS_MAX, "more warning")}</summary>
          {notes.slice(WARNINGS_MAX)}
        </details>
      )}
    </>
  );
}

function validity({ expires_at }: Required<NodeCertificate>) {
  if (!expires_at) return <Badge tone="neutral">unknown</Badge>;
  const left = secondsUntil(expires_at);
  if (left <= 0) return <Badge tone="bad">expired</Badge>;
  return <Badge tone={left < WARNING_SECONDS ? "warn" : "good"}>{seconds(left)}</Badge>;
}
