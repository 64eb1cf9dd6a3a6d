import type { NodeOverview } from "../../api";
import { bytes, micros, short } from "../../format";
import { highest, sum } from "../../lists";
import { Card } from "../../ui/Card";
import { Badge, toneOfShare } from "../../ui/status";
import { Table } from "../../ui/Table";

/** Totals for each rack, those with the most nodes missing first. */
export function Racks({ nodes }: { nodes: NodeOverview[] }) {
  const racks = [...Map.groupBy(nodes, ({ dc, rack }) => `${dc} / ${rack}`)].map(([name, all]) => ({
    name,
    all: all.length,
    up: all.filter(({ state }) => state === "up"),
  }));
  const total = (up: NodeOverview[], figure: "requests_per_second" | "data_bytes") =>
    up.length > 0 ? sum(up, (node) => node[figure] ?? 0) : null;
  return (
    <Card title="Racks">
      <Table
        rows={racks.sort((a, b) => b.all - b.up.length - (a.all - a.up.length))}
        id={({ name }) => name}
        columns={[
          { title: "Rack", cell: ({ name }) => name },
          {
            title: "Nodes",
            cell: ({ up, all }) => <Badge tone={toneOfShare(up.length / all)}>{`${up.length} of ${all} up`}</Badge>,
          },
          { title: "Requests/s", measure: ({ up }) => total(up, "requests_per_second"), format: short },
          { title: "Worst p99", measure: ({ up }) => highest(up, (node) => node.p99_us)?.p99_us, format: micros },
          { title: "Data", measure: ({ up }) => total(up, "data_bytes"), format: bytes },
        ]}
      />
    </Card>
  );
}
