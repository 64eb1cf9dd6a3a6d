import type { KeyReplica, KeyReplicas } from "../../api";
import { bytes, timestamp } from "../../format";
import { oldestFirst } from "../../lists";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";

/** Numbers the distinct versions by age, so that differences between replicas stand out. */
export function ReplicaVersions({ replicas, partition }: KeyReplicas) {
  const held = replicas.flatMap((replica) => (replica.state === "present" ? replica.versions : []));
  const versions = oldestFirst(new Map(held.map((version) => [version.dot, version])).values());
  const answered = replicas.filter(({ state }) => state !== "unreachable");
  const differ = new Set(answered.map((replica) => replica.state === "present" && replica.digest)).size > 1;

  function tag({ dot }: { dot: string }) {
    const index = versions.findIndex((version) => version.dot === dot);
    return <span class={`version swatch hue-${index % 5}`}>v{index + 1}</span>;
  }

  function contents(replica: KeyReplica) {
    if (replica.state === "unreachable")
      return (
        <span title={replica.reason}>
          <Badge tone="bad">unreachable</Badge>
        </span>
      );
    if (replica.state === "absent") return <span class="muted">nothing</span>;
    return versions.filter(({ dot }) => replica.versions.some((own) => own.dot === dot)).map(tag);
  }

  return (
    <>
      <div class="heading">
        <h3>Replicas of partition {partition}</h3>
        <Badge tone={differ || answered.length < replicas.length ? "warn" : "good"}>
          {differ ? "Replicas differ" : `${answered.length} of ${replicas.length} agree`}
        </Badge>
      </div>
      <div class="replicas">
        {[...Map.groupBy(replicas, ({ dc }) => dc)].map(([dc, rows]) => (
          <Table
            key={dc}
            rows={rows.toSorted((a, b) => a.node.localeCompare(b.node))}
            id={(row) => row.node}
            columns={[
              { title: `In ${dc}`, cell: (row) => row.node },
              { title: "Holds", cell: contents },
            ]}
          />
        ))}
      </div>
      <Table
        rows={versions}
        id={(row) => row.dot}
        columns={[
          { title: "Version", cell: tag },
          { title: "Written", cell: (row) => timestamp(row.written_at) },
          { title: "Size", cell: (row) => (row.bytes === null ? "deletion" : bytes(row.bytes)) },
          { title: "Write ID", cell: (row) => <code>{row.dot}</code> },
        ]}
      />
    </>
  );
}
