import type { Page } from "../api";
import { keyBytes, keyNamed } from "../bytes";
import { call, type Scope } from "../client";
import type { Body, Query } from "../routes";
import { useResource } from "./useResource";

/** The prefix is the start of a key's name, as lists show it. */
type ScanQuery = Query<"GET /v1/keyspaces/{keyspace}/scan">;

/** Selects keys by a secondary index. */
export interface IndexQuery {
  index: string;
  bounds: Partial<Body<"POST /v1/keyspaces/{keyspace}/query/{index}">>;
  reverse?: boolean;
}

/** Bounds the work of one click in a large keyspace with few matches. */
const PAGES_MAX = 20;

const TIMEOUT = "60s";

/** Scans, or lists the keys of a query, until it has `wanted` more items. Reloading continues. */
export function useScan({ keyspace, level }: Scope, query: ScanQuery | IndexQuery, wanted: number) {
  const read = (cursor: string | undefined): Promise<Page> =>
    "index" in query
      ? call("POST /v1/keyspaces/{keyspace}/query/{index}", {
          keyspace,
          index: query.index,
          query: { level, reverse: query.reverse, keys_only: true, limit: wanted, timeout: TIMEOUT },
          body: { ...query.bounds, cursor },
        })
      : call("GET /v1/keyspaces/{keyspace}/scan", {
          keyspace,
          query: {
            ...query,
            prefix: query.prefix && keyBytes(keyNamed(query.prefix)),
            level,
            cursor,
            timeout: TIMEOUT,
          },
        });
  return useResource<Page>(async (last) => {
    const items = [...(last?.items ?? [])];
    const goal = items.length + wanted;
    let cursor = last?.cursor;
    for (let pages = 0; pages < PAGES_MAX && cursor !== null && items.length < goal; pages++) {
      const page: Page = await read(cursor);
      items.push(...page.items);
      cursor = page.cursor;
    }
    return { items, cursor: cursor ?? null };
  });
}
