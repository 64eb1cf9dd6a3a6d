import type { DcOverview, LevelShare } from "../../api";
import { percent } from "../../format";
import type { Level } from "../../routes";
import { Card } from "../../ui/Card";
import { Badge, toneOfShare } from "../../ui/status";
import { Table } from "../../ui/Table";

type Availability = Omit<LevelShare, "level">;
type Row = { level: Level | "Serial keyspaces"; needs: string };

const SERIAL: Row = { level: "Serial keyspaces", needs: "a majority of all" };

const LEVELS: Row[] = [
  { level: "ONE", needs: "any replica" },
  { level: "LOCAL_QUORUM", needs: "a local majority" },
  { level: "QUORUM", needs: "a majority of all" },
  { level: "EACH_QUORUM", needs: "a majority in each" },
  { level: "ALL", needs: "every replica" },
];

/** With more datacenters, each gets a row instead of a column. */
const COLUMNS_MAX = 6;

export function Levels({ dcs }: { dcs: DcOverview[] }) {
  const levels = dcs.some((dc) => dc.serial_share !== null) ? [...LEVELS, SERIAL] : LEVELS;
  return (
    <Card
      title="Consistency levels"
      hint="Can clients in each datacenter read and write at this level? LOCAL_QUORUM counts only the keyspaces stored there."
    >
      {dcs.length > COLUMNS_MAX ? (
        <ByDatacenter dcs={dcs} levels={levels} />
      ) : (
        <Table
          rows={levels}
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
              cell: (row: Row) => <Share down={dc.up === 0} {...availability(dc, row)} />,
            })),
          ]}
        />
      )}
    </Card>
  );
}

function ByDatacenter({ dcs, levels }: { dcs: DcOverview[]; levels: Row[] }) {
  return (
    <Table
      rows={dcs.toSorted((a, b) => a.up / a.nodes - b.up / b.nodes)}
      id={({ dc }) => dc}
      columns={[
        { title: "Datacenter", cell: ({ dc }) => dc },
        ...levels.map((row) => ({
          title: row.level,
          cell: (dc: DcOverview) => <Share down={dc.up === 0} {...availability(dc, row)} />,
        })),
      ]}
    />
  );
}

function availability({ levels, serial_share }: DcOverview, row: Row): Availability {
  if (row === SERIAL) return { share: serial_share };
  return levels.find(({ level }) => level === row.level) ?? { share: null };
}

function Share({ share, keyspaces, down }: Availability & { down: boolean }) {
  if (share === null) return <span class="muted">too few replicas</span>;
  const { working, failing } = keyspaces ?? { working: 0, failing: 0 };
  if (failing > 0) return <Badge tone="warn">{`${working} of ${working + failing} keyspaces`}</Badge>;
  // A failure in a keyspace that the caller cannot see does not affect the caller.
  const usable = working > 0 ? 1 : share;
  if (usable > 0 && usable < 1) return <Badge tone="warn">{percent(usable)} of keys</Badge>;
  if (down && usable > 0) return <small>via another datacenter</small>;
  return <Badge tone={toneOfShare(usable)}>{usable > 0 ? "Yes" : "No"}</Badge>;
}
