import type { Moves as Reply } from "../../api";
import { call } from "../../client";
import { count, plural } from "../../format";
import { useAction } from "../../hooks/useAction";
import type { PageProps } from "../../hooks/useCluster";
import { useResource } from "../../hooks/useResource";
import { Card } from "../../ui/Card";
import { Button } from "../../ui/controls";
import { Failure, Loaded, Prose } from "../../ui/feedback";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";

export function Moves({ overview, movingPeak, session }: PageProps) {
  const action = useAction();
  const moves = useResource<Reply & { peak: number }>(
    async (last) => {
      const reply = await call("GET /v1/admin/moves");
      return { ...reply, peak: reply.remaining > 0 ? Math.max(reply.remaining, last?.peak ?? movingPeak) : 0 };
    },
    { version: overview.epoch, everyMs: (last) => (last?.remaining ? 2000 : 10_000) },
  );
  const { paused = false, remaining = 0, transfers = [] } = moves.data ?? {};
  const unlisted = transfers.reduce((left, { copying, switching }) => left - copying - switching, remaining);
  const toggle = () => call(paused ? "POST /v1/admin/moves/resume" : "POST /v1/admin/moves/pause").then(moves.reload);
  return (
    <Card
      title="Moves"
      actions={
        <>
          {paused && <Badge tone="warn">Paused</Badge>}
          {session.admin && (paused || remaining > 0) && (
            <Button onClick={() => action.run(toggle)}>{paused ? "Resume" : "Pause"}</Button>
          )}
        </>
      }
    >
      <Failure text={action.error} />
      <Loaded from={moves}>
        {({ peak, obstacle }) =>
          remaining === 0 ? (
            <p class="muted">No data is moving.</p>
          ) : (
            <>
              <p>
                <strong>{plural(remaining, "partition")} left.</strong> {count(peak - remaining)} moved while this
                console was open.
              </p>
              <progress aria-label="Partitions moved" max={peak} value={peak - remaining} />
              {obstacle && (
                <p class="note warn">
                  <Prose text={obstacle} />
                </p>
              )}
              <Table
                rows={transfers}
                id={(row) => `${row.from} ${row.to}`}
                columns={[
                  { title: "Transfer", cell: (row) => `${row.from} → ${row.to}` },
                  { title: "Copying", measure: (row) => row.copying },
                  { title: "Switching owners", measure: (row) => row.switching },
                ]}
              />
              {unlisted > 0 && (
                <p class="muted">
                  Not listed: {plural(unlisted, "partition")} with no data to copy, or with a changing replication
                  factor.
                </p>
              )}
            </>
          )
        }
      </Loaded>
    </Card>
  );
}
