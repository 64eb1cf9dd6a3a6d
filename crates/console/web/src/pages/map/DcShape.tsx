import type { Dc, NodeOverview } from "../../api";
import { short } from "../../format";
import { TONES, toneOfShare } from "../../ui/status";
import { onCircle, RADIUS } from "./layout";

/** A datacenter as a ring of nodes, which have labels if those fit. */
export function DcShape({ dc: { dc, up, requests }, nodes }: { dc: Dc; nodes: NodeOverview[] }) {
  const labelled = nodes.length <= 6 && nodes.every(({ node }) => node.length <= 6);
  const dot = Math.min(9, (2.6 * RADIUS) / nodes.length);
  const down = up === 0 && nodes.length > 0;
  return (
    <g class={`dc ${nodes.length > 0 ? toneOfShare(up / nodes.length) : "neutral"}`} data-dc={dc}>
      <circle class="dc-ring" r={RADIUS} />
      <text class="dc-name" y="-22" font-size={Math.min(26, 170 / dc.length)}>
        {dc}
      </text>
      <text class="dc-state" y="4">
        {down ? "down" : `${up} of ${nodes.length} up`}
      </text>
      {requests && (
        <text class="faint" y="22">
          {short(requests.reads.per_second + requests.writes.per_second)} req/s
        </text>
      )}
      {nodes.map(({ node, rack, state }, index) => {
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
