import type { NodeRepair } from "../../api";
import { call } from "../../client";
import { bytes, count, seconds } from "../../format";
import { useAction } from "../../hooks/useAction";
import { useResource } from "../../hooks/useResource";
import { sum } from "../../lists";
import { Card } from "../../ui/Card";
import { Button } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { Badge, Stat } from "../../ui/status";
import { Table } from "../../ui/Table";
import { Report, reached, type TopicProps } from "./Report";

export function Repair({ admin, everyMs }: TopicProps) {
  const report = useResource(() => call("GET /v1/admin/repair"), { everyMs });
  const paused = report.data?.some((row) => row.paused);
  const action = useAction();
  const send = (command: "start" | "pause", done: string) =>
    action.run(async () => reached(done, await call(`POST /v1/admin/repair/${command}`).finally(report.reload)));
  return (
    <Card
      title="Repair"
      hint="Replicas compare their data continuously, and copy what is missing."
      actions={
        admin && (
          <>
            <Button onClick={() => (paused ? send("start", "Resumed") : send("pause", "Paused"))}>
              {paused ? "Resume" : "Pause"}
            </Button>
            <Button kind="primary" onClick={() => send("start", "Started")}>
              Repair now
            </Button>
          </>
        )
      }
    >
      <Outcome action={action} />
      <Report from={report}>
        {(rows) => (
          <>
            <div class="tiles">
              <Stat label="Pending" value={count(sum(rows, (row) => row.pending))} note="comparisons due now" />
              <Stat
                label="Differences"
                value={count(sum(rows, (row) => row.differed))}
                note={`in ${count(sum(rows, (row) => row.compared))} comparisons`}
              />
              <Stat
                label="Records copied"
                value={count(sum(rows, (row) => row.records_fetched + row.records_sent))}
                note="since the nodes started"
              />
            </div>
            <Table
              rows={rows}
              id={(row) => row.node}
              columns={[
                { title: "Node", cell: (row) => row.node },
                { title: "State", cell: state },
                { title: "Pending", measure: (row) => row.pending },
                {
                  title: "Last round",
                  measure: (row) => row.last_round_seconds,
                  format: (age) => (age === null ? "not yet" : `${seconds(age)} ago`),
                },
                { title: "Compared", measure: (row) => row.compared },
                { title: "Differed", measure: (row) => row.differed },
                { title: "Retried", measure: (row) => row.failed },
                { title: "Traffic", measure: (row) => row.wire_bytes, format: bytes },
              ]}
            />
          </>
        )}
      </Report>
    </Card>
  );
}

function state({ paused, pending, wrong_trees }: Required<NodeRepair>) {
  if (paused) return <Badge tone="warn">paused</Badge>;
  if (wrong_trees > 0) return <Badge tone="bad">wrong hash tree</Badge>;
  return pending > 0 ? <Badge tone="neutral">comparing</Badge> : <Badge tone="good">on time</Badge>;
}
