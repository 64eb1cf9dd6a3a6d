// Generates src/api.ts, the types of the HTTP API, from the OpenAPI document that a binary serves.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import openapiTS, { astToString } from "openapi-typescript";
import { startCluster } from "./lib/cluster.js";

const cluster = await startCluster(process.argv[2]);
const document = new URL("/v1/openapi.json", await cluster.loginLink());
const types = await openapiTS(document, { rootTypes: true, rootTypesNoSchemaPrefix: true });
await cluster.stop();
writeFileSync(join(import.meta.dirname, "../src/api.ts"), astToString(types));
