import type { PendingHints } from "../../api";
import { call } from "../../client";
import { bytes, seconds } from "../../format";
import { useAction } from "../../hooks/useAction";
import { useResource } from "../../hooks/useResource";
import { sum } from "../../lists";
import { Card } from "../../ui/Card";
import { Confirm } from "../../ui/Confirm";
import { Button } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { type Column, Table } from "../../ui/Table";
import { Report, reached, type TopicProps } from "./Report";

type Backlog = [target: string, queues: PendingHints[]];

/** In a large cluster, the sum of the targets that a node does not list. */
const OTHER_TARGETS = "other-nodes";

export function Hints({ admin, everyMs }: TopicProps) {
  const report = useResource(() => call("GET /v1/admin/hints"), { everyMs });
  const action = useAction();
  const replay = async () =>
    reached("Delivery started", await call("POST /v1/admin/hints/replay").finally(report.reload));
  async function drop(target: string, confirm: string) {
    const nodes = await call("POST /v1/admin/hints/drop", { body: { target, confirm } }).finally(report.reload);
    action.run(async () => reached(`Dropped the hints for ${target}`, nodes));
  }
  const dropColumn: Column<Backlog> = {
    title: "Action",
    cell: ([target]) =>
      target !== OTHER_TARGETS && (
        <Confirm
          verb="Drop"
          title={`Drop the hints for ${target}`}
          name={target}
          consequence="The node then gets its missed writes only through repair."
          onConfirm={(typed) => drop(target, typed)}
        />
      ),
  };
  return (
    <Card
      title="Hints"
      hint="A hint records a write that a replica missed. It is delivered when the replica returns."
      actions={admin && <Button onClick={() => action.run(replay)}>Deliver now</Button>}
    >
      <Outcome action={action} />
      <Report from={report}>
        {(rows) => (
          <>
            <Table<Backlog>
              rows={[
                ...Map.groupBy(
                  rows.flatMap((row) => row.waiting),
                  (queue) => queue.target,
                ),
              ]}
              id={([target]) => target}
              empty="No hints are waiting."
              columns={[
                { title: "Waiting for", cell: ([target]) => target },
                { title: "Hints", measure: ([, queues]) => sum(queues, (queue) => queue.hints) },
                { title: "Size", measure: ([, queues]) => sum(queues, (queue) => queue.bytes), format: bytes },
                {
                  title: "Oldest",
                  measure: ([, queues]) => Math.max(...queues.map((queue) => queue.oldest_seconds)),
                  format: seconds,
                },
                ...(admin ? [dropColumn] : []),
              ]}
            />
            <Table
              caption="Since each node started"
              rows={rows}
              id={(row) => row.node}
              columns={[
                { title: "Holder", cell: (row) => row.node },
                { title: "Written", measure: (row) => row.written },
                { title: "Delivered", measure: (row) => row.delivered },
                { title: "Superseded", measure: (row) => row.superseded },
                { title: "Expired", measure: (row) => row.expired },
                { title: "Dropped", measure: (row) => row.dropped },
                { title: "Overflowed", measure: (row) => row.overflowed },
              ]}
            />
          </>
        )}
      </Report>
    </Card>
  );
}
