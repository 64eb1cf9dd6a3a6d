import type { Link } from "../../api";
import { micros, millis, traffic } from "../../format";
import { highest, sum } from "../../lists";
import { TONES } from "../../ui/status";
import { between, type Layout, type Point, REACH } from "./layout";

interface Props {
  from: Point;
  to: Point;
  directions: Link[];
  layout: Layout;
  /** The label's place along the line, from 0 to 1. */
  labelAt: number;
}

/** Both directions between two datacenters: the worse state and lag, and the total traffic. */
export function LinkShape({ from, to, directions, layout: { labels, scale }, labelAt }: Props) {
  const state =
    (["down", "partial", "up"] as const).find((state) => directions.some((link) => link.state === state)) ?? "unknown";
  const bytes = sum(directions, (link) => link.bytes_per_second ?? 0);
  const roundTrip = micros(highest(directions, (link) => link.rtt_us)?.rtt_us);
  const lag = highest(directions, (link) => link.lag_ms)?.lag_ms;
  const { x, y } = between(from, to, labelAt);
  // A line that touched a ring would seem to belong to one node.
  const gap = Math.min(0.45, ((REACH + 4) * scale) / Math.hypot(to.x - from.x, to.y - from.y));
  const [start, end] = [between(from, to, gap), between(to, from, gap)];
  const heading = {
    up: `${roundTrip} round trip`,
    partial: "Partly connected",
    down: "No connection",
    unknown: "Unknown",
  };
  const facts = [lag !== undefined && `lag ${millis(lag)}`, state !== "down" && bytes > 0 && traffic(bytes)].filter(
    Boolean,
  );
  return (
    <g class={`connection ${TONES[state]}`}>
      <line
        x1={start.x}
        y1={start.y}
        x2={end.x}
        y2={end.y}
        opacity={labels === "none" && state === "up" ? 0.35 : 1}
        stroke-width={Math.max(2, Math.log10(bytes + 1) - 1) * scale}
      />
      <g transform={`translate(${x} ${y})`}>
        {labels === "all" && (
          <>
            <rect x="-88" y="-27" width="176" height="54" rx="10" />
            <text class="connection-state" y={facts.length > 0 ? -9 : 0}>
              {heading[state]}
            </text>
            <text class="faint" y="11">
              {facts.join(" · ")}
            </text>
          </>
        )}
        {labels === "round trip" && (
          <>
            <rect x="-36" y="-14" width="72" height="28" rx="8" />
            <text class="connection-state">{state === "up" ? roundTrip : state}</text>
          </>
        )}
      </g>
    </g>
  );
}
