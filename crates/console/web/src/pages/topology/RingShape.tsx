import { useMemo } from "preact/hooks";
import type { Ring } from "../../api";
import { count, plural } from "../../format";
import { sum } from "../../lists";
import { onCircle } from "../map/layout";

export const hueOf = (index: number) => `hue-${index % 5}`;

/** One arc for each node's share of the replicas, and inside, one tick for each moving partition. */
export function RingShape({ dc: { dc, owners, moving }, nodes }: { dc: Ring["dcs"][number]; nodes: Ring["nodes"] }) {
  const total = sum(nodes, (node) => node.partitions);
  const ticks = useMemo(() => moving.map((partition) => tick(partition / owners.length)).join(""), [moving]);
  return (
    <svg class="ring" viewBox="-100 -100 200 200" role="img" aria-label={`Ring of ${dc}`}>
      {nodes.map(({ node, partitions }, index) => (
        <circle
          key={node}
          class={`share ${hueOf(index)}`}
          r="86"
          transform="rotate(-90)"
          pathLength={total}
          stroke-dasharray={`${partitions - Math.min(total / 200, partitions / 4)} ${total}`}
          stroke-dashoffset={-sum(nodes.slice(0, index), (earlier) => earlier.partitions)}
        >
          <title>{`${node}: ${plural(partitions, "partition")}`}</title>
        </circle>
      ))}
      <path class="moving" d={ticks} />
      <text class="dc-name" y="-22" font-size={Math.min(26, 170 / dc.length)}>
        {dc}
      </text>
      <text class="faint" y="6">
        {plural(owners.length, "partition")}
      </text>
      <text class="faint" y="24">
        {moving.length > 0 ? `${count(moving.length)} moving` : `${plural(owners[0]?.length ?? 0, "replica")} each`}
      </text>
    </svg>
  );
}

function tick(turns: number): string {
  const [inner, outer] = [onCircle(turns, 67), onCircle(turns, 73)];
  return `M${inner.x} ${inner.y}L${outer.x} ${outer.y}`;
}
