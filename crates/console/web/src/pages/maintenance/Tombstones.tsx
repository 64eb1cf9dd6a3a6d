import { call } from "../../client";
import { bytes, seconds } from "../../format";
import { useResource } from "../../hooks/useResource";
import { Card } from "../../ui/Card";
import { Prose } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";
import { Report, type TopicProps } from "./Report";

export function Tombstones({ everyMs }: TopicProps) {
  const report = useResource(() => call("GET /v1/admin/tombstones"), { everyMs });
  return (
    <Card
      title="Tombstones"
      hint="Deleted and expired keys are purged once every replica has seen them, and a grace period has passed."
    >
      <Report from={report}>
        {(rows) => (
          <>
            <Table
              caption="Blocked purges"
              rows={rows.flatMap(({ node, obstacles }) => obstacles.map((obstacle) => ({ ...obstacle, holder: node })))}
              id={(row) => `${row.holder} ${row.node} ${row.reason}`}
              empty="Nothing blocks the purge."
              columns={[
                { title: "Node", cell: (row) => row.holder },
                { title: "Blocked by", cell: (row) => <Badge tone="warn">{row.node}</Badge> },
                { title: "Reason", cell: (row) => <Prose text={row.reason} /> },
                { title: "Keys", measure: (row) => row.keys },
                { title: "For", measure: (row) => row.since_seconds, format: seconds },
              ]}
            />
            <Table
              caption="Tombstones by node"
              rows={rows}
              id={(row) => row.node}
              columns={[
                { title: "Node", cell: (row) => row.node },
                { title: "Waiting", measure: (row) => row.waiting },
                { title: "Size", measure: (row) => row.bytes, format: bytes },
                { title: "Oldest", measure: (row) => row.oldest_seconds, format: seconds },
                { title: "Grace period", measure: (row) => row.purge_after_seconds, format: seconds },
                { title: "Purged", measure: (row) => row.purged },
              ]}
            />
          </>
        )}
      </Report>
    </Card>
  );
}
