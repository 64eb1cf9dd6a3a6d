import type { Storage as Engine } from "../../api";
import { call } from "../../client";
import { bytes, type Format, micros, percent, short } from "../../format";
import { useResource } from "../../hooks/useResource";
import { sum } from "../../lists";
import { Card } from "../../ui/Card";
import { Badge } from "../../ui/status";
import { Table } from "../../ui/Table";
import { type NodeEntry, Report, type TopicProps } from "./Report";

const factor: Format = (perMille) => (perMille ? `${short(perMille / 1000)}×` : "–");

async function load(): Promise<(NodeEntry & Partial<Engine>)[]> {
  const { nodes } = await call("GET /v1/admin/storage");
  return nodes.map((node) => ({ ...node, error: "reason" in node ? node.reason : null }));
}

function hitRate({ cache }: Engine): number | null {
  const hits = cache.block_hits + cache.value_hits;
  const lookups = hits + cache.block_misses + cache.value_misses;
  return lookups > 0 ? hits / lookups : null;
}

function diskUsed({ disk_bytes, disk_free_bytes }: Engine): number | null {
  return disk_bytes && disk_free_bytes !== null ? 1 - disk_free_bytes / disk_bytes : null;
}

export function Storage({ everyMs }: TopicProps) {
  const report = useResource(load, { everyMs });
  return (
    <Card
      title="Storage"
      hint="Growing stalls or slow syncs mean that a disk is too slow. Amplification is bytes written or stored per byte of data."
    >
      <Report from={report}>
        {(rows) => (
          <Table
            rows={rows}
            id={(row) => row.node}
            columns={[
              { title: "Node", cell: (row) => row.node },
              {
                title: "Files",
                cell: ({ scrub }) =>
                  scrub.damaged > 0 ? (
                    <Badge tone="bad">{scrub.damaged} damaged</Badge>
                  ) : (
                    <Badge tone="good">intact</Badge>
                  ),
              },
              {
                title: "Tables by level",
                cell: ({ levels }) =>
                  levels
                    .slice(0, levels.findLastIndex(({ files }) => files > 0) + 1)
                    .map(({ files }) => files)
                    .join(" / ") || "none",
              },
              {
                title: "Data files",
                measure: (row) => sum(row.levels, (level) => level.bytes) + row.value_files.bytes + row.wal_bytes,
                format: bytes,
              },
              { title: "Disk free", measure: (row) => row.disk_free_bytes, format: bytes },
              { title: "Disk used", measure: diskUsed, format: percent },
              { title: "Memtables", measure: (row) => row.memtable_bytes, format: bytes },
              { title: "Write amp.", measure: (row) => row.write_amplification_per_mille, format: factor },
              { title: "Space amp.", measure: (row) => row.space_amplification_per_mille, format: factor },
              { title: "Cache hits", measure: hitRate, format: percent },
              { title: "Stalls", measure: (row) => row.stalls },
              {
                title: "Sync p99",
                measure: (row) => row.syncs.find(({ kind }) => kind === "log")?.last_minute.p99_us || null,
                format: micros,
              },
            ]}
          />
        )}
      </Report>
    </Card>
  );
}
