import { useMemo } from "preact/hooks";
import type { Ownership as Ring } from "../../api";
import { count, plural } from "../../format";
import { sum } from "../../lists";
import { onCircle } from "../map/layout";

interface Props {
  dc: Ring["dcs"][number];
  nodes: { node: string; partitions: number }[];
  partitions: number;
}

const RADIUS = 86;

/** The golden angle gives every node its own hue, far from those of its neighbours. */
export const hueOf = (index: number) => ({ "--hue": `oklch(0.66 0.12 ${215 + index * 137.5})` });

/** One arc for each node's share of the replicas, and inside, one tick for each moving partition. */
export function RingShape({ dc: { dc, owners, moving }, nodes, partitions }: Props) {
  const total = sum(nodes, (node) => node.partitions) || 1;
  const ticks = useMemo(() => moving.map((partition) => tick(partition / partitions)).join(""), [moving]);
  return (
    <svg class="ring" viewBox="-100 -100 200 200" role="img" aria-label={`Ring of ${dc}`}>
      {nodes.map(({ node, partitions }, index) => (
        <path
          key={node}
          class="share"
          style={hueOf(index)}
          d={arc(sum(nodes.slice(0, index), (earlier) => earlier.partitions) / total, partitions / total)}
        >
          <title>{`${node}: ${plural(partitions, "partition")}`}</title>
        </path>
      ))}
      <path class="moving" d={ticks} />
      <text class="dc-name" y="-22" font-size={Math.min(26, 170 / dc.length)}>
        {dc}
      </text>
      <text class="faint" y="6">
        {plural(partitions, "partition")}
      </text>
      <text class="faint" y="24">
        {moving.length > 0 ? `${count(moving.length)} moving` : `${plural(owners[0]?.length ?? 0, "replica")} each`}
      </text>
    </svg>
  );
}

/** Both arguments are in turns. A gap follows the arc. */
function arc(start: number, share: number): string {
  const length = share - Math.min(1 / 200, share / 4);
  const [from, to] = [onCircle(start, RADIUS), onCircle(start + length, RADIUS)];
  return `M${from.x} ${from.y}A${RADIUS} ${RADIUS} 0 ${Number(length > 0.5)} 1 ${to.x} ${to.y}`;
}

function tick(turns: number): string {
  const [inner, outer] = [onCircle(turns, 67), onCircle(turns, 73)];
  return `M${inner.x} ${inner.y}L${outer.x} ${outer.y}`;
}
