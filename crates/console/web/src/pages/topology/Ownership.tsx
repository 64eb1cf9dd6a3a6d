import { useState } from "preact/hooks";
import type { Ownership as Ring } from "../../api";
import { call } from "../../client";
import { percent, plural, short } from "../../format";
import { useResource } from "../../hooks/useResource";
import { isLarge, sum } from "../../lists";
import { Card } from "../../ui/Card";
import { Button } from "../../ui/controls";
import { Loaded } from "../../ui/feedback";
import { type Choice, KeyspaceSelect } from "../../ui/keyspaces";
import { Table } from "../../ui/Table";
import { hueOf, RingShape } from "./RingShape";

export function Ownership({ choice, epoch }: { choice: Choice; epoch: number }) {
  const { name } = choice.chosen;
  return (
    <Card
      title="Ring"
      hint="Each arc is a node's or rack's share of the replicas in its datacenter."
      actions={<KeyspaceSelect {...choice} />}
    >
      <Rings key={name} keyspace={name} epoch={epoch} />
    </Card>
  );
}

function Rings({ keyspace, epoch }: { keyspace: string; epoch: number }) {
  const ring = useResource(() => call("GET /v1/admin/keyspaces/{keyspace}/ring", { keyspace, query: { limit: 1 } }), {
    version: epoch,
  });
  return (
    <Loaded from={ring}>
      {(data) => (
        <div class="columns">
          {data.dcs.map((dc) => (
            <DcOwnership key={dc.dc} ring={data} dc={dc} />
          ))}
        </div>
      )}
    </Loaded>
  );
}

function DcOwnership({ ring, dc }: { ring: Ring; dc: Ring["dcs"][number] }) {
  const [expanded, setExpanded] = useState(false);
  const members = ring.nodes.filter((node) => node.dc === dc.dc);
  const summary = isLarge(ring.nodes) && !expanded;
  const nodes: ReturnType<typeof byRack> = summary ? byRack(members) : members;
  const replicas = sum(nodes, (node) => node.partitions) || 1;
  return (
    <div>
      <RingShape dc={dc} nodes={nodes} partitions={ring.partitions} />
      <Table
        key={summary}
        rows={nodes}
        id={(row) => row.node}
        columns={[
          {
            title: summary ? "Rack" : "Node",
            cell: (row) => (
              <span class="swatch" style={hueOf(nodes.indexOf(row))}>
                {row.node}
              </span>
            ),
          },
          summary
            ? { title: "Nodes", measure: (row) => members.filter(({ rack }) => rack === row.rack).length }
            : { title: "Rack", cell: (row) => row.rack },
          { title: "Weight", measure: (row) => row.share, format: short },
          { title: "Share", measure: (row) => row.partitions / replicas, format: percent },
        ]}
      />
      {isLarge(ring.nodes) && (
        <Button kind="link" onClick={() => setExpanded(summary)}>
          {summary ? `Show ${plural(members.length, "node")}` : "Show racks"}
        </Button>
      )}
    </div>
  );
}

/** Each rack as if it were one node. */
function byRack(nodes: Ring["nodes"]) {
  return [...Map.groupBy(nodes, ({ rack }) => rack)].map(([rack, members]) => ({
    node: rack,
    rack,
    share: sum(members, (node) => node.share),
    partitions: sum(members, (node) => node.partitions),
  }));
}
