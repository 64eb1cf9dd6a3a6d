import type { Certificate } from "../../api";
import { call } from "../../client";
import { seconds, secondsUntil, timestamp } from "../../format";
import { useResource } from "../../hooks/useResource";
import { Card } from "../../ui/Card";
import { Prose } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";
import { Report, type TopicProps } from "./Report";

/** Nodes warn 30 days ahead too. */
const WARNING_SECONDS = 30 * 86_400;

export function Certificates({ everyMs }: TopicProps) {
  const report = useResource(() => call("GET /v1/admin/certificates"), { everyMs });
  return (
    <Card
      title="Certificates"
      hint="Nodes load renewed certificates without a restart. The first to expire is at the top."
    >
      <Report<Certificate> from={report}>
        {(rows) => (
          <>
            {rows.flatMap(({ node, warnings }) =>
              warnings.map((warning) => (
                <p key={node + warning} class="note warn">
                  <Prose text={`${node}: ${warning}`} />
                </p>
              )),
            )}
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

function validity({ expires_at }: Certificate) {
  if (!expires_at) return <Badge tone="neutral">unknown</Badge>;
  const left = secondsUntil(expires_at);
  if (left <= 0) return <Badge tone="bad">expired</Badge>;
  return <Badge tone={left < WARNING_SECONDS ? "warn" : "good"}>{seconds(left)}</Badge>;
}
