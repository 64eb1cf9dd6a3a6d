// The URL fragment, as in `#/data?keyspace=carts`.

import { useLayoutEffect, useState } from "preact/hooks";

export type Params = Record<string, string | undefined>;

export function href(page: string, params: Params = {}): string {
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
  const link = (changes: Params) => href(page, { ...params, ...changes });
  return { page, params, link, change: (changes: Params) => location.assign(link(changes)) };
}
