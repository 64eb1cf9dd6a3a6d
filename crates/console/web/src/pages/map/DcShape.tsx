import type { DcOverview, NodeOverview } from "../../api";
import { plural, short } from "../../format";
import { TONES, toneOfShare } from "../../ui/status";
import { onCircle, RADIUS } from "./layout";

/** More nodes are drawn as one arc per rack. */
const DOTS_MAX = 24;

interface Props {
  dc: DcOverview;
  nodes: NodeOverview[];
  /** Shows less text, in larger letters. */
  small: boolean;
}

/** A datacenter as a ring of nodes, which have labels if those fit. */
export function DcShape({ dc: { dc, up, requests }, nodes, small }: Props) {
  const labelled = !small && nodes.length <= 6 && nodes.every(({ node }) => node.length <= 6);
  const crowded = nodes.length > DOTS_MAX;
  const dot = Math.min(9, (2.6 * RADIUS) / nodes.length);
  const answering = nodes.filter(({ state }) => state === "up").length;
  const down = up === 0 && nodes.length > 0;
  return (
    <g class={`dc ${nodes.length > 0 ? toneOfShare(answering / nodes.length) : "neutral"}`} data-dc={dc}>
      <circle class="dc-ring" r={RADIUS} />
      <text class="dc-name" y={small ? -16 : -22} font-size={Math.min(small ? 32 : 26, 170 / dc.length)}>
        {dc}
      </text>
      <text class="dc-state" y={small ? 16 : 4} font-size={small && nodes.length < 10 ? 19 : 14}>
        {down ? "down" : `${answering} of ${nodes.length} up`}
      </text>
      {!small && requests && (
        <text class="faint" y="22">
          {short(requests.reads.per_second + requests.writes.per_second)} req/s
        </text>
      )}
      {crowded && <RackArcs nodes={nodes} />}
      {!crowded &&
        nodes.map(({ node, rack, state }, index) => {
          const { x, y } = onCircle(index / nodes.length, labelled ? RADIUS + 3 : RADIUS);
          return (
            <g key={node} class={`node ${TONES[state]}`} transform={`translate(${x} ${y})`}>
              <title>{`${node}, rack ${rack}: ${state}`}</title>
              {labelled ? (
                <>
                  <rect x="-25" y="-12" width="50" height="24" rx="12" />
                  <text>{node}</text>
                </>
              ) : (
                <circle r={state === "up" ? dot : dot + 3} />
              )}
            </g>
          );
        })}
    </g>
  );
}

/** Each rack's arc is divided by the states of its nodes. The parts that are not up are thicker. */
function RackArcs({ nodes }: { nodes: NodeOverview[] }) {
  const racks = Map.groupBy(nodes, ({ rack }) => rack);
  const gap = nodes.length * Math.min(0.015, 0.25 / racks.size);
  const length = nodes.length + gap * racks.size;
  const arcs = [];
  let start = gap / 2;
  for (const [rack, members] of racks) {
    for (const [state, alike] of Map.groupBy(members, ({ state }) => state)) {
      arcs.push(
        <circle
          key={`${rack} ${state}`}
          class={`rack ${TONES[state]}`}
          r={RADIUS}
          pathLength={length}
          stroke-width={state === "up" ? 9 : 20}
          stroke-dasharray={`${alike.length} ${length}`}
          stroke-dashoffset={-start}
        >
          <title>{`Rack ${rack}: ${plural(alike.length, "node")} ${state}`}</title>
        </circle>,
      );
      start += alike.length;
    }
    start += gap;
  }
  return <g transform="rotate(-90)">{arcs}</g>;
}
