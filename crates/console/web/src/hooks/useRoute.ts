// The URL fragment, as in `#/data?keyspace=carts`.

import { useLayoutEffect, useState } from "preact/hooks";

export type Params = Record<string, string | undefined>;

/** A parameter without a value is left out. */
type Changes = Record<string, string | null | undefined>;

export function href(page: string, params: Changes = {}): string {
  const query = new URLSearchParams(Object.entries(params).flatMap(([name, value]) => (value ? [[name, value]] : [])));
  return query.size > 0 ? `#/${page}?${query}` : `#/${page}`;
}

export function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, page = "", query] = hash.match(/^#\/([^?]*)(.*)/) ?? [];
  const params: Params = Object.fromEntries(new URLSearchParams(query));
  /** This page, with some parameters changed. */
  const link = (changes: Changes) => href(page, { ...params, ...changes });
  return { page, params, link, change: (changes: Changes) => location.assign(link(changes)) };
}
