// Where the diagram puts things, in the units of its view box.

export interface Point {
  x: number;
  y: number;
}

export interface Layout {
  width: number;
  height: number;
  /** Of each datacenter. */
  centres: Point[];
  scale: number;
  /** What fits on a link. */
  labels: "all" | "round trip" | "none";
}

/** The radius of a datacenter's ring, and of the space that it needs with its nodes. */
export const RADIUS = 72;
export const REACH = 100;

/** A point of a circle, `turns` clockwise from the top. */
export function onCircle(turns: number, radius: number): Point {
  return { x: Math.sin(turns * 2 * Math.PI) * radius, y: -Math.cos(turns * 2 * Math.PI) * radius };
}

export function between(from: Point, to: Point, share: number): Point {
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}

/** Spreads datacenters over a circle, and stretches that to fill the view. */
export function layOut(count: number, narrow: boolean): Layout {
  const width = narrow ? 440 : 920;
  const height = heightFor(count, narrow);
  const scale = Math.min(narrow ? 0.8 : 1, (narrow ? 4 : 6.5) / count);
  const margin = (REACH + 4) * scale;
  const points = Array.from({ length: count }, (_, index) => onCircle((index - 0.5) / count, 1));
  const stretch = (point: Point, axis: keyof Point, size: number) => {
    const low = Math.min(...points.map((other) => other[axis]));
    const span = Math.max(...points.map((other) => other[axis])) - low;
    return span < 0.01 ? size / 2 : margin + ((point[axis] - low) / span) * (size - 2 * margin);
  };
  const centres = points.map((point) => ({ x: stretch(point, "x", width), y: stretch(point, "y", height) }));
  const labels = narrow || count > 3 ? "round trip" : "all";
  return { width, height, centres, scale, labels: count > (narrow ? 4 : 5) ? "none" : labels };
}

function heightFor(count: number, narrow: boolean): number {
  if (count <= 2) return 230;
  if (count === 3) return narrow ? 410 : 470;
  return narrow ? 500 : 620;
}
