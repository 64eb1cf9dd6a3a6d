import type { Proposal, Survives, TopologyDocument } from "../../api";
import { call } from "../../client";
import { bytes, count, plural, seconds } from "../../format";
import { useResource } from "../../hooks/useResource";
import { Confirm } from "../../ui/Confirm";
import { Button } from "../../ui/controls";
import { Loaded, Prose } from "../../ui/feedback";
import { Stat } from "../../ui/status";
import { Table } from "../../ui/Table";
import { type Change, combine } from "./changes";

interface Props {
  staged: Change[];
  topology: TopologyDocument;
  /** The node that serves the console. */
  own: string;
  onApplied: () => void;
}

/** The plan is never refreshed by itself, so what is applied is what was reviewed. */
export function PlanView({ staged, topology, own, onApplied }: Props) {
  const changes = combine(staged);
  const leaving = changes.remove?.includes(own) ? [`${own} serves this console, so you will need another node's.`] : [];
  const warnings = [...staged.flatMap(({ loss }) => loss ?? []), ...leaving].join(" ");
  const plan = useResource(() => call("POST /v1/admin/topology/plan", { body: changes }));
  return (
    <Loaded from={plan}>
      {(data) => (
        <>
          <Effects plan={data} />
          {data.down_nodes.map((node) => (
            <DownNode key={node} node={node} />
          ))}
          {warnings && <p class="note warn">{warnings}</p>}
          <div class="row end">
            {data.epoch < topology.epoch && (
              <>
                The topology has changed since this plan.<Button onClick={plan.reload}>Plan again</Button>
              </>
            )}

            <Confirm
              verb="Apply"
              title={`Apply the plan to ${topology.cluster}`}
              name={topology.cluster}
              disabled={data.epoch < topology.epoch}
              consequence={`${staged.map(({ text }) => text).join(". ")}. ${warnings} This moves about ${bytes(data.bytes)}.`}
              onConfirm={(confirm) =>
                call("POST /v1/admin/topology/apply", { body: { changes, epoch: data.epoch, confirm } }).then(onApplied)
              }
            />
          </div>
        </>
      )}
    </Loaded>
  );
}

function DownNode({ node }: { node: string }) {
  return (
    <p class="note bad">
      <Prose
        text={`${node} is down, and the move waits for it. Start it, or if its machine is permanently gone, run \`atoll topology remove ${node} --lost\`.`}
      />
    </p>
  );
}

const transition = (now: string, after: string) => (now === after ? now : `${now} → ${after}`);

function Effects({ plan }: { plan: Proposal }) {
  const alike = Map.groupBy(plan.survives, ({ now, after }) => JSON.stringify([now, after]));
  const involved = new Set(plan.links.flatMap(({ from, to }) => [from, to]));
  const shift = (node: Proposal["nodes"][number]) => Math.abs(node.partitions_after - node.partitions);
  return (
    <>
      <div class="tiles">
        <Stat
          label="Replicas to move"
          value={count(plan.moves)}
          note={`of ${count(plan.replicas)}; the minimum is ${count(plan.moves_least)}`}
        />
        <Stat
          label="Data to copy"
          value={bytes(plan.bytes)}
          note={`${bytes(plan.bytes_between_dcs)} between datacenters`}
        />
        {plan.down_nodes.length > 0 ? (
          <Stat
            label="Estimated time"
            value="Blocked"
            note={`by ${plural(plan.down_nodes.length, "node")}`}
            tone="bad"
          />
        ) : (
          <Stat
            label="Estimated time"
            value={seconds(plan.seconds)}
            note={plan.speed_is_known ? "at the speed of earlier moves" : "at an assumed speed"}
          />
        )}
      </div>
      {[...alike].map(([key, rows]) => (
        <Tolerance key={key} rows={rows} />
      ))}
      <Table
        rows={plan.nodes.filter((row) => shift(row) > 0 || involved.has(row.node)).sort((a, b) => shift(b) - shift(a))}
        id={(row) => row.node}
        columns={[
          { title: "Node", cell: (row) => row.node },
          { title: "Partitions", cell: (row) => transition(count(row.partitions), count(row.partitions_after)) },
          { title: "Data", cell: (row) => transition(bytes(row.bytes), bytes(row.bytes_after)) },
          { title: "Peak data", measure: (row) => row.bytes_most, format: bytes },
          { title: "Disk free", measure: (row) => row.disk_free, format: bytes },
          { title: "Peak CPU %", measure: (row) => row.busy_percent_most },
        ]}
      />
    </>
  );
}

/** For datacenters that are affected in the same way. */
function Tolerance({ rows }: { rows: Proposal["survives"] }) {
  const { now = null, after = null } = rows[0] ?? {};
  const dcs = new Intl.ListFormat("en-GB").format(rows.map(({ dc }) => dc));
  const describe = (losses: Survives | null) =>
    losses
      ? `survives the loss of ${plural(losses.nodes, "node")} or ${plural(losses.racks, "rack")}`
      : "is not available";
  const worse = now && (!after || after.nodes < now.nodes || after.racks < now.racks);
  return (
    <p class={worse ? "note warn" : undefined}>
      Afterwards, LOCAL_QUORUM in {dcs} {describe(after)}
      {describe(now) === describe(after) ? ", as now." : `. Now it ${describe(now)}.`}
    </p>
  );
}
