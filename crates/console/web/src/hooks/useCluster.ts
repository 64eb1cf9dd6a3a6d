// The overview that all pages share, with its recent history.

import type { ConsoleSession, Overview } from "../api";
import { call } from "../client";
import { useResource } from "./useResource";

/** A sample with only a time marks a gap. */
export type Sample = { at: number } & Partial<Pick<Overview, "requests" | "dcs" | "links">>;

interface Cluster {
  overview: Overview;
  history: Sample[];
  receivedAt: number;
  /** The most partitions seen moving since none were. The cluster itself keeps no total. */
  movingPeak: number;
}

export type PageProps = Cluster & { session: ConsoleSession };

const HISTORY_MS = 5 * 60_000;
/** A node that takes longer counts as lost. */
const ANSWER_MS = 8000;

export function useCluster() {
  return useResource<Cluster>(
    async (last) => {
      const overview = await call("GET /v1/admin/overview", { timeoutMs: ANSWER_MS });
      return {
        overview,
        history: extend(last?.history ?? [], overview),
        receivedAt: Date.now(),
        movingPeak: overview.moving > 0 ? Math.max(overview.moving, last?.movingPeak ?? 0) : 0,
      };
    },
    { everyMs: (last) => last?.overview.interval_ms ?? 1000 },
  );
}

function extend(history: Sample[], { sampled_at_ms: at, interval_ms, requests, dcs, links }: Overview): Sample[] {
  const kept = history.filter((sample) => sample.at > at - HISTORY_MS && sample.at < at);
  const previous = kept.at(-1)?.at ?? at;
  const gap = at - previous > interval_ms + ANSWER_MS ? [{ at: previous + 1 }] : [];
  return [...kept, ...gap, { at, requests, dcs, links }];
}
