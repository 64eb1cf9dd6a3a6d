export function sum<T>(items: T[], measure: (item: T) => number): number {
  return items.reduce((total, item) => total + measure(item), 0);
}

/** The item with the highest measure, among those that have one. */
export function highest<T>(items: T[], measure: (item: T) => number | null): T | undefined {
  return items.filter((item) => measure(item) !== null).sort((a, b) => (measure(b) ?? 0) - (measure(a) ?? 0))[0];
}

export function oldestFirst<T extends { written_at: string }>(writes: Iterable<T>): T[] {
  return [...writes].sort((a, b) => Date.parse(a.written_at) - Date.parse(b.written_at));
}

/** Whether nodes are summarized by rack, as `atoll status` does. */
export const isLarge = (nodes: unknown[]) => nodes.length > 64;
