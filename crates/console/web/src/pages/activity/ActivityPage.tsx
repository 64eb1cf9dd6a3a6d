import type { TopDocument, TopKey, TopKeyspace } from "../../api";
import { keyName } from "../../bytes";
import { call } from "../../client";
import { code, rateLimit, short } from "../../format";
import type { PageProps } from "../../hooks/useCluster";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";
import { Card } from "../../ui/Card";
import { Loaded, Prose } from "../../ui/feedback";
import { Incomplete } from "../../ui/Incomplete";
import { Badge } from "../../ui/status";
import { type Column, Table } from "../../ui/Table";

const IDLE = "No recent requests";
const KEYS_SHOWN = 10;

export function ActivityPage({ overview }: PageProps) {
  const top = useResource(() => call("GET /v1/admin/top"), { everyMs: 3 * overview.interval_ms });
  return (
    <Loaded from={top}>
      {(data) => (
        <>
          <Incomplete problems={data.problems} />
          <Clients {...data} />
          <div class="halves">
            <Keyspaces {...data} />
            <Keys {...data} />
          </div>
        </>
      )}
    </Loaded>
  );
}

function trafficColumns(rows: TopKeyspace[]): Column<TopKeyspace>[] {
  const total = (row: TopKeyspace) => row.reads_per_second + row.writes_per_second;
  const most = Math.max(...rows.map(total)) || 1;
  return [
    { title: "Load", cell: (row) => <span class="bar" style={{ "--share": total(row) / most }} /> },
    { title: "Reads/s", measure: (row) => row.reads_per_second, format: short },
    { title: "Writes/s", measure: (row) => row.writes_per_second, format: short },
  ];
}

function Clients({ clients }: TopDocument) {
  return (
    <Card
      title="Busiest clients"
      hint={
        <Prose text="All nodes, over the last 10 to 20 seconds. Set a rate limit with `atoll client limit NAME RATE`." />
      }
    >
      <Table
        rows={clients}
        id={(row) => row.name}
        empty={IDLE}
        columns={[
          {
            title: "Client",
            long: true,
            cell: (row) => (
              <span class="row">
                {row.name} {row.refused_per_second > 0 && <Badge tone="warn">refusals</Badge>}
              </span>
            ),
          },
          ...trafficColumns(clients),
          { title: "Refused/s", measure: (row) => row.refused_per_second, format: short },
          { title: "Failed/s", measure: (row) => row.failed_per_second, format: short },
          { title: "In flight", measure: (row) => row.in_flight },
          { title: "Limit per node", measure: (row) => row.rate_limit, format: rateLimit },
        ]}
      />
    </Card>
  );
}

function Keyspaces({ keyspaces }: TopDocument) {
  return (
    <Card title="Busiest keyspaces" hint="Requests over all protocols.">
      <Table
        rows={keyspaces}
        id={(row) => row.name}
        empty={IDLE}
        columns={[{ title: "Keyspace", cell: (row) => row.name }, ...trafficColumns(keyspaces)]}
      />
    </Card>
  );
}

/** The node escapes or shortens some keys. Their link lists the keys that begin in the same way. */
function keyLink({ keyspace, key }: TopKey) {
  const [start = ""] = key.split(/\\|…$/);
  const name = keyName({ key: start });
  return (
    <a href={href("data", start === key ? { keyspace, key } : { keyspace, prefix: name })}>
      <code>{start === key ? name : key}</code>
    </a>
  );
}

function Keys({ keys, keyspaces }: TopDocument) {
  const limits = keyspaces.flatMap(({ name, keys_counted_in: dcs }) =>
    dcs ? `Keys of ${code(name)} are counted only in ${dcs.map(code).join(", ")}, because of its residency rule.` : [],
  );
  return (
    <Card
      title="Busiest keys"
      hint={<Prose text={["Estimated from a sample of the requests.", ...limits].join(" ")} />}
    >
      <Table
        rows={keys.slice(0, KEYS_SHOWN)}
        id={(row) => `${row.keyspace} ${row.key}`}
        empty="No key stands out"
        columns={[
          { title: "Key", cell: keyLink },
          { title: "Keyspace", cell: ({ keyspace }) => <a href={href("data", { keyspace })}>{keyspace}</a> },
          { title: "Requests/s", measure: (row) => row.requests_per_second, format: short },
        ]}
      />
    </Card>
  );
}
