import type { Page } from "../api";
import { call, type Scope } from "../client";
import type { Query } from "../routes";
import { useResource } from "./useResource";

type ScanQuery = Query<"GET /v1/keyspaces/{keyspace}/scan">;

/** Bounds the work of one click in a large keyspace with few matches. */
const PAGES_MAX = 20;

/** Scans until it has `wanted` more items. Reloading continues the scan. */
export function useScan({ keyspace, level }: Scope, query: ScanQuery, wanted: number) {
  return useResource<Page>(async (last) => {
    const items = [...(last?.items ?? [])];
    const goal = items.length + wanted;
    let cursor = last?.cursor;
    for (let pages = 0; pages < PAGES_MAX && cursor !== null && items.length < goal; pages++) {
      const page: Page = await call("GET /v1/keyspaces/{keyspace}/scan", {
        keyspace,
        query: { ...query, level, cursor, timeout: "60s" },
      });
      items.push(...page.items);
      cursor = page.cursor;
    }
    return { items, cursor: cursor ?? null };
  });
}
