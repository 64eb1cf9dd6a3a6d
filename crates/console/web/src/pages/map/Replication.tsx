import type { DcReplication } from "../../api";
import { bitRate, bytes, millis, plural } from "../../format";
import { Card } from "../../ui/Card";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";

/** A longer list of nodes is only counted. */
const LIST_CHARS_MAX = 20;

const nameOf = (link: DcReplication) => `${link.from} → ${link.to}`;
const listed = (nodes: string[]) =>
  nodes.join(", ").length > LIST_CHARS_MAX ? plural(nodes.length, "node") : nodes.join(", ");

export function Replication({ links }: { links: DcReplication[] }) {
  if (links.length === 0) return null;
  return (
    <Card title="Replication" hint="The backlog is queued bytes in memory and hints on disk.">
      <Table
        rows={links.toSorted((a, b) => (b.backlog_hints ?? 0) - (a.backlog_hints ?? 0))}
        id={nameOf}
        columns={[
          { title: "Link", cell: nameOf },
          { title: "Lag", cell: (link) => `${link.lag_is_upper_bound ? "≤ " : ""}${millis(link.lag_ms)}` },
          { title: "Hints", measure: (link) => link.backlog_hints },
          { title: "Queued", measure: (link) => link.queued_bytes, format: bytes },
          { title: "Sent", measure: (link) => link.sent_bytes, format: bytes },
          { title: "Rate", measure: (link) => link.bytes_per_second, format: bitRate },
          { title: "Limit", measure: (link) => link.bytes_per_second_max, format: bitRate },
          { title: "Catch-up", cell: catchUp },
          { title: "Notes", cell: notes },
        ]}
      />
    </Card>
  );
}

function catchUp({ catch_up_ms, backlog_hints }: DcReplication) {
  if (catch_up_ms === null && backlog_hints) return <Badge tone="warn">not shrinking</Badge>;
  return millis(catch_up_ms || null);
}

function notes({ from, detours, unreachable_nodes, unknown_nodes }: DcReplication) {
  const all = [
    detours.length > 0 && `via ${detours.join(", ")}`,
    unreachable_nodes.length > 0 && `${listed(unreachable_nodes)} unreachable from ${from}`,
    unknown_nodes.length > 0 && `share of ${listed(unknown_nodes)} unknown`,
  ];
  return all.filter(Boolean).join("; ") || "–";
}
