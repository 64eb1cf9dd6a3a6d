import type { IndexReport, Keyspace, ResidencyOverview } from "../../api";
import { call } from "../../client";
import { about, bytes, percent, seconds } from "../../format";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";
import { Card } from "../../ui/Card";
import { conflictMode } from "../../ui/keyspaces";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";
import { AccessBadge } from "../access/grants";

const KINDS: Record<string, string> = {
  siblings: "siblings (keeps all)",
  merged: "merged (data types)",
  lww: "lww (last write wins)",
  serial: "serial (consensus)",
};

/** Further nodes that an adoption or a build waits for are only counted. */
const NODES_NAMED_MAX = 6;

interface Props {
  all: Keyspace[];
  chosen: string;
  admin: boolean;
  rules: ResidencyOverview[];
}

export function Keyspaces({ all, chosen, admin, rules }: Props) {
  const access = useResource(async () => (admin ? call("GET /v1/admin/access") : null), { everyMs: 10_000 });
  function describeAccess({ name, writable }: Keyspace) {
    if (!admin) return writable ? "you can write" : "you can read";
    const found = access.data?.keyspaces.find((keyspace) => keyspace.name === name);
    return found ? (
      <a href={href("access")}>
        <AccessBadge {...found} />
      </a>
    ) : (
      "–"
    );
  }
  const residency = {
    title: "Residency",
    cell: ({ name }: Keyspace) => describeResidency(rules.find(({ keyspace }) => keyspace === name)),
  };
  return (
    <Card title="Keyspaces" hint="Sizes are estimates for one copy.">
      <Table
        rows={all}
        id={(row) => row.name}
        columns={[
          {
            title: "Name",
            cell: ({ name }) => (
              <a href={href("data", { keyspace: name })} aria-current={name === chosen}>
                {name}
              </a>
            ),
          },
          { title: "Access", cell: describeAccess },
          { title: "Live data", cell: describeSize },
          { title: "Quota", cell: describeQuota },
          { title: "Dead records", cell: describeDead },
          {
            title: "Replicas",
            cell: (row) =>
              Object.entries(row.replication_factor)
                .map(([dc, factor]) => `${dc}\u00a0${factor}`)
                .join(", "),
          },
          ...(rules.length > 0 ? [residency] : []),
          { title: "Kind", cell: describeKind },
          { title: "Default TTL", cell: (row) => (row.ttl_seconds ? seconds(row.ttl_seconds) : "none") },
          { title: "Record limit", cell: (row) => bytes(row.record_bytes_max) },
        ]}
      />
    </Card>
  );
}

export function Indexes({ keyspace, indexes }: { keyspace: string; indexes: IndexReport[] }) {
  return (
    <Card title={`Indexes of ${keyspace}`}>
      <Table
        rows={indexes}
        id={(row) => row.name}
        columns={[
          { title: "Name", cell: ({ name }) => <a href={href("data", { keyspace, index: name })}>{name}</a> },
          { title: "Fields", cell: (row) => `${row.fields.join(", ")}${row.sparse ? " (sparse)" : ""}`, long: true },
          { title: "Key prefix", cell: (row) => (row.key_prefix ? <code>{row.key_prefix}</code> : "none") },
          { title: "Sorts", cell: (row) => (row.per_group ? "each key group" : "the whole keyspace") },
          { title: "State", cell: describeBuild },
        ]}
      />
    </Card>
  );
}

function describeBuild({ ready, progress, building_nodes, silent_nodes }: IndexReport) {
  return (
    <span>
      <Badge tone={ready ? "good" : "warn"}>{ready ? "ready" : `building, ${percent(progress)}`}</Badge>
      {building_nodes.length > 0 && <small>{` on ${nameSome(building_nodes)}`}</small>}
      {silent_nodes.length > 0 && <small>{` (no answer from ${nameSome(silent_nodes)})`}</small>}
    </span>
  );
}

function nameSome(nodes: string[]): string {
  const more = nodes.length > NODES_NAMED_MAX ? ` and ${nodes.length - NODES_NAMED_MAX} more` : "";
  return nodes.slice(0, NODES_NAMED_MAX).join(", ") + more;
}

function describeKind(keyspace: Keyspace) {
  const kind = KINDS[conflictMode(keyspace)] ?? keyspace.conflict;
  return keyspace.reads === "local" ? `${kind}, local reads` : kind;
}

function describeResidency(rule: ResidencyOverview | undefined) {
  if (!rule) return "none";
  const { datacenters, state, unclean_nodes: nodes } = rule;
  return (
    <span>
      {datacenters.join(", ")} <Badge tone={state === "holds" ? "good" : "warn"}>{state}</Badge>
      {nodes.length > 0 && <small>{` not yet removed from ${nameSome(nodes)}`}</small>}
    </span>
  );
}

function describeSize({ size }: Keyspace) {
  return size ? `${about(size.keys, "key")}, ${bytes(size.bytes)}` : "–";
}

function describeDead({ size }: Keyspace) {
  if (!size) return "–";
  return size.dead_bytes > 0 ? `${about(size.dead_keys, "key")}, ${bytes(size.dead_bytes)}` : "none";
}

function describeQuota({ quota_bytes, size }: Keyspace) {
  return quota_bytes ? `${bytes(quota_bytes)}${size?.is_full ? " (full)" : ""}` : "none";
}
