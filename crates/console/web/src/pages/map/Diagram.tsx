import type { Overview } from "../../api";
import { useSize } from "../../hooks/useSize";
import { DcShape } from "./DcShape";
import { LinkShape } from "./LinkShape";
import { layOut } from "./layout";

const NARROW_PIXELS = 640;

/** More datacenters have too many links to draw. */
const LINKED_MAX = 8;

export function Diagram({ overview }: { overview: Overview }) {
  return overview.dcs.length > LINKED_MAX ? <Grid {...overview} /> : <Network {...overview} />;
}

function Grid({ dcs, nodes }: Overview) {
  const members = Map.groupBy(nodes, ({ dc }) => dc);
  return (
    <div class="dc-grid">
      {dcs
        .toSorted((a, b) => a.up / a.nodes - b.up / b.nodes)
        .map((dc) => (
          <svg key={dc.dc} viewBox="-90 -90 180 180" role="img" aria-label={`${dc.dc}: ${dc.up} of ${dc.nodes} up`}>
            <DcShape small dc={dc} nodes={members.get(dc.dc) ?? []} />
          </svg>
        ))}
    </div>
  );
}

function Network({ dcs, links, nodes }: Overview) {
  const { ref, width } = useSize();
  const layout = layOut(dcs.length, width < NARROW_PIXELS);
  const placed = dcs.map((dc, index) => ({ ...dc, at: layout.centres[index] ?? { x: 0, y: 0 } }));
  const pairs = Map.groupBy(links, ({ from, to }) => [from, to].sort().join(" "));
  return (
    <div ref={ref} class="diagram">
      <svg
        viewBox={`0 0 ${layout.width} ${layout.height}`}
        role="img"
        aria-label="Datacenters and links; the tables below have the same figures"
      >
        {placed.flatMap((one, index) =>
          placed.slice(index + 1).map((other, skipped) => {
            const id = [one.dc, other.dc].sort().join(" ");
            // The diagonals of a square cross in their middles.
            const labelAt = dcs.length === 4 && skipped === 1 ? 0.34 : 0.5;
            return (
              <LinkShape
                key={id}
                from={one.at}
                to={other.at}
                directions={pairs.get(id) ?? []}
                layout={layout}
                labelAt={labelAt}
              />
            );
          }),
        )}
        {placed.map((dc) => (
          <g key={dc.dc} transform={`translate(${dc.at.x} ${dc.at.y}) scale(${layout.scale})`}>
            <DcShape small={layout.scale < 1} dc={dc} nodes={nodes.filter((node) => node.dc === dc.dc)} />
          </g>
        ))}
      </svg>
      {layout.labels === "round trip" && links.length > 0 && <small>Links show their round-trip time.</small>}
    </div>
  );
}
