import type { Dc, Level } from "../../api";
import { percent } from "../../format";
import { Card } from "../../ui/Card";
import { Badge, toneOfShare } from "../../ui/status";
import { Table } from "../../ui/Table";

type Row = { level: Level | "Serial keyspaces"; needs: string };

const SERIAL: Row = { level: "Serial keyspaces", needs: "a majority of all" };

const LEVELS: Row[] = [
  { level: "ONE", needs: "any replica" },
  { level: "LOCAL_QUORUM", needs: "a local majority" },
  { level: "QUORUM", needs: "a majority of all" },
  { level: "EACH_QUORUM", needs: "a majority in each" },
  { level: "ALL", needs: "every replica" },
];

export function Levels({ dcs }: { dcs: Dc[] }) {
  return (
    <Card title="Consistency levels" hint="Can clients in each datacenter read and write at this level?">
      <Table
        rows={dcs.some((dc) => dc.serial_share !== null) ? [...LEVELS, SERIAL] : LEVELS}
        id={(row) => row.level}
        columns={[
          {
            title: "Level",
            cell: ({ level, needs }) => (
              <span class="level">
                {level} <small>{needs}</small>
              </span>
            ),
          },
          ...dcs.map((dc) => ({
            title: dc.dc,
            cell: (row: Row) => <Share down={dc.up === 0} share={shareOf(dc, row)} />,
          })),
        ]}
      />
    </Card>
  );
}

function shareOf({ levels, serial_share }: Dc, row: Row) {
  return row === SERIAL ? serial_share : (levels.find(({ level }) => level === row.level)?.share ?? null);
}

function Share({ share, down }: { share: number | null; down: boolean }) {
  if (share === null) return <span class="muted">too few replicas</span>;
  if (share > 0 && share < 1) return <Badge tone="warn">{percent(share)} of keys</Badge>;
  if (down && share > 0) return <small>via another datacenter</small>;
  return <Badge tone={toneOfShare(share)}>{share > 0 ? "Yes" : "No"}</Badge>;
}
