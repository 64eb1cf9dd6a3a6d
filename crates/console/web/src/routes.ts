// The routes of the HTTP API, such as "GET /v1/keyspaces", and what each takes and returns. `scripts/types.js` generates api.ts.

import type { paths } from "./api";

type Method = "get" | "put" | "post" | "delete";

type Operations = {
  [Path in keyof paths]: {
    [M in Method]: paths[Path][M] extends object ? { route: `${Uppercase<M>} ${Path}` } & paths[Path][M] : never;
  }[Method];
}[keyof paths];

type Operation<R> = Extract<Operations, { route: R }>;
type Json<T> = { content: { "application/json": T } };

export type Route = Operations["route"];

export type Query<R extends Route> = NonNullable<Operation<R>["parameters"]["query"]>;

/** A body that is not JSON is a value. */
export type Body<R extends Route> =
  Operation<R> extends { requestBody?: never }
    ? never
    : Operation<R> extends { requestBody?: Json<infer T> }
      ? T
      : Blob;

/** Null for a response without a body. */
export type Reply<R extends Route> = Operation<R> extends { responses: { 200: Json<infer T> } } ? T : null;

export type Level = NonNullable<Query<"GET /v1/keyspaces/{keyspace}/scan">["level"]>;
