import type { NodeOverview } from "../../api";
import { bytes, micros, seconds, short } from "../../format";
import { Card } from "../../ui/Card";
import { Badge, TONES } from "../../ui/status";
import { Table } from "../../ui/Table";

export function Nodes({ nodes }: { nodes: NodeOverview[] }) {
  const troubledFirst = nodes.toSorted((a, b) => Number(a.state === "up") - Number(b.state === "up"));
  return (
    <Card title="Nodes">
      <Table
        rows={troubledFirst}
        id={(row) => row.node}
        columns={[
          { title: "Node", cell: (row) => row.node, long: nodes.some(({ node }) => node.length > 16) },
          { title: "State", cell: ({ state }) => <Badge tone={TONES[state]}>{state}</Badge> },
          { title: "Rack", cell: (row) => `${row.dc} / ${row.rack}` },
          { title: "Version", cell: ({ version, commit }) => (commit ? `${version}+${commit}` : (version ?? "–")) },
          { title: "Requests/s", measure: (row) => row.requests_per_second, format: short },
          { title: "p99", measure: (row) => row.p99_us, format: micros },
          { title: "Data", measure: (row) => row.data_bytes, format: bytes },
          { title: "Uptime", measure: (row) => row.uptime_seconds, format: seconds },
        ]}
      />
    </Card>
  );
}
