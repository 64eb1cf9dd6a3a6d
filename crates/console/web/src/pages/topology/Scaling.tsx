import type { Autoscaling } from "../../api";
import { call } from "../../client";
import { micros, millis, perMille, plural, short, timestamp } from "../../format";
import { useResource } from "../../hooks/useResource";
import { Card } from "../../ui/Card";
import { Failure, Loaded, Prose } from "../../ui/feedback";
import { Table } from "../../ui/Table";

const CHANGES: Record<string, string> = { more: "Scaled out", fewer: "Scaled in", failed: "Failed", paused: "Paused" };

export function Scaling() {
  const scaling = useResource(() => call("GET /v1/admin/scaling"), { everyMs: 10_000 });
  return (
    <Card title="Autoscaling">
      <Loaded from={scaling}>
        {(dcs) =>
          dcs.length === 0 ? (
            <p class="muted">
              Off. Turn it on with <code>atoll scale set</code> to see its decisions here.
            </p>
          ) : (
            dcs.map((dc) => <Decisions key={dc.dc} {...dc} />)
          )
        }
      </Loaded>
    </Card>
  );
}

function Decisions(scaling: Autoscaling) {
  const { demand, capacity, per_rack_min: min, per_rack_max: max } = scaling;
  return (
    <div class="stack">
      <p>
        <strong>{scaling.dc}</strong> keeps {min < max && `${min} to `}
        {plural(max, "server")} per rack, for a p99 of {millis(scaling.objective_ms)}.
        {demand !== null &&
          capacity !== null &&
          ` Requests use ${short(demand / 1000)} of ${short(capacity / 1000)} servers.`}
      </p>
      <p class="note neutral">
        <strong>Last decision:</strong> <Prose text={scaling.decision ?? "none yet"} />
      </p>
      {scaling.paused && (
        <p class="note warn">
          <Prose text={`Paused: ${scaling.paused}`} />
        </p>
      )}
      <Failure text={scaling.trouble} />
      {scaling.announced.map(({ from, to, demand }) => (
        <p key={from}>
          Announced: demand for {short(demand / 1000)} servers from {timestamp(from)} to {timestamp(to)}.
        </p>
      ))}
      <Table
        caption="Recent changes"
        rows={scaling.changes.toReversed()}
        id={(row) => row.at + row.change}
        columns={[
          { title: "Time", cell: (row) => timestamp(row.at) },
          {
            title: "Change",
            cell: (row) =>
              (CHANGES[row.change] ?? row.change) + (row.servers > 0 ? `: ${plural(row.servers, "server")}` : ""),
          },
          { title: "Reason", cell: (row) => <Prose text={row.why} /> },
        ]}
      />
      <Table
        caption="Servers added by autoscaling"
        rows={scaling.servers}
        id={(row) => String(row.request)}
        columns={[
          { title: "Server", cell: (row) => `${row.request}, in rack ${row.rack}` },
          { title: "Stage", cell: (row) => row.stage },
          { title: "Since", cell: (row) => timestamp(row.since) },
        ]}
      />
      <Table
        caption="Current load"
        rows={scaling.nodes}
        id={(row) => row.node}
        columns={[
          { title: "Node", cell: (row) => row.node },
          { title: "Utilisation", measure: (row) => row.load, format: perMille },
          { title: "Requests/s", measure: (row) => row.requests_per_second },
          { title: "Refused/s", measure: (row) => row.refused_per_second },
          { title: "p99", measure: (row) => row.p99_us || null, format: micros },
          { title: "Disk used", measure: (row) => row.disk_used, format: perMille },
        ]}
      />
    </div>
  );
}
