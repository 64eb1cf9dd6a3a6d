import type { DcOverview, LevelShare, Overview } from "../../api";
import { percent } from "../../format";
import type { Level } from "../../routes";
import { Card } from "../../ui/Card";
import { Badge, toneOfShare } from "../../ui/status";
import { Table } from "../../ui/Table";
import { isUnknown } from "./visibility";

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

export function Levels({ overview }: { overview: Overview }) {
  const { dcs } = overview;
  const levels = dcs.some((dc) => dc.serial_share !== null) ? [...LEVELS, SERIAL] : LEVELS;
  return (
    <Card
      title="Consistency levels"
      hint="Can clients in each datacenter read and write at this level? LOCAL_QUORUM counts only the keyspaces stored there."
    >
      {dcs.length > COLUMNS_MAX ? (
        <ByDatacenter overview={overview} levels={levels} />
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
              cell: (row: Row) => <Share {...{ overview, dc, row }} />,
            })),
          ]}
        />
      )}
      {dcs.some(({ up, cut_off }) => up === 0 && !cut_off) && (
        <p class="muted">
          A client that starts in a datacenter that is down needs a few seconds to reach another one. For commands, add{" "}
          <code>--deadline 10s</code>, or choose a running datacenter with <code>--dc</code>.
        </p>
      )}
    </Card>
  );
}

function ByDatacenter({ overview, levels }: { overview: Overview; levels: Row[] }) {
  return (
    <Table
      rows={overview.dcs.toSorted((a, b) => a.up / a.nodes - b.up / b.nodes)}
      id={({ dc }) => dc}
      columns={[
        { title: "Datacenter", cell: ({ dc }) => dc },
        ...levels.map((row) => ({
          title: row.level,
          cell: (dc: DcOverview) => <Share {...{ overview, dc, row }} />,
        })),
      ]}
    />
  );
}

function availability({ levels, serial_share }: DcOverview, row: Row): Availability {
  if (row === SERIAL) return { share: serial_share };
  return levels.find(({ level }) => level === row.level) ?? { share: null };
}

function Share({ overview, dc, row }: { overview: Overview; dc: DcOverview; row: Row }) {
  const { share, keyspaces } = availability(dc, row);
  const down = dc.up === 0;
  if (share === null) return <span class="muted">too few replicas</span>;
  if ((share < 1 || down) && isUnknown(overview, dc, row.level)) return <small>unknown from here</small>;
  const { working, failing } = keyspaces ?? { working: 0, failing: 0 };
  if (failing > 0) return <Badge tone="warn">{`${working} of ${working + failing} keyspaces`}</Badge>;
  // A failure in a keyspace that the caller cannot see does not affect the caller.
  const usable = working > 0 ? 1 : share;
  if (usable > 0 && usable < 1) return <Badge tone="warn">{percent(usable)} of keys</Badge>;
  if (down && usable > 0) return <small>via another datacenter</small>;
  return <Badge tone={toneOfShare(usable)}>{usable > 0 ? "Yes" : "No"}</Badge>;
}
