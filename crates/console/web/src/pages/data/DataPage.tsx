import { useState } from "preact/hooks";
import type { IndexReport } from "../../api";
import { type Key, keyId } from "../../bytes";
import { call } from "../../client";
import type { PageProps } from "../../hooks/useCluster";
import { useResource } from "../../hooks/useResource";
import { type Params, useRoute } from "../../hooks/useRoute";
import { Failure } from "../../ui/feedback";
import { type Choice, WithKeyspace } from "../../ui/keyspaces";
import { KeyBrowser } from "./KeyBrowser";
import { KeyDetail } from "./KeyDetail";
import { Indexes, Keyspaces } from "./Keyspaces";

const BASE64 = /^([a-z\d+/]{4})*([a-z\d+/]{2}==|[a-z\d+/]{3}=)?$/i;

function keyIn({ key, key_base64 }: Params): Key | undefined {
  if (key) return { key };
  return key_base64 && BASE64.test(key_base64) ? { key_base64 } : undefined;
}

export function DataPage(props: PageProps) {
  return <WithKeyspace dc={props.session.dc}>{(choice) => <Data {...props} choice={choice} />}</WithKeyspace>;
}

function Data({ session, overview, choice }: PageProps & { choice: Choice }) {
  const { all, chosen, scope } = choice;
  const { keyspace } = scope;
  const reports = useResource<IndexReport[]>(
    async () => (await call("GET /v1/keyspaces/{keyspace}/indexes", { keyspace })).indexes,
    { version: keyspace, everyMs: (last) => (last?.some(({ ready }) => !ready) ? 1000 : 10_000) },
  );
  // The last answer may be that of the previous keyspace.
  const indexes = reports.data?.filter((index) => index.keyspace === keyspace) ?? [];
  const selected = keyIn(useRoute().params);
  const [version, setVersion] = useState(0);
  const rescan = () => setVersion((last) => last + 1);
  return (
    <>
      <div class="browser">
        <KeyBrowser choice={choice} indexes={indexes} selected={selected} version={version} onRescan={rescan} />
        {selected ? (
          <KeyDetail
            key={JSON.stringify([scope.keyspace, keyId(selected)])}
            scope={scope}
            item={selected}
            keyspace={chosen}
            onListChange={rescan}
          />
        ) : (
          <div class="card">
            <p class="empty">
              Choose a key to see its value, and its versions on each replica.
              {chosen.writable && " To create a key, enter its name and click Open."}
            </p>
          </div>
        )}
      </div>
      <Failure text={reports.error && `The indexes cannot be listed: ${reports.error}`} />
      {indexes.length > 0 && <Indexes keyspace={keyspace} indexes={indexes} />}
      <Keyspaces all={all} chosen={scope.keyspace} admin={session.admin} rules={overview.residency} />
    </>
  );
}
