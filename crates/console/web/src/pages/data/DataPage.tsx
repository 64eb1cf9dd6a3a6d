import { useState } from "preact/hooks";
import { type Key, keyId } from "../../bytes";
import type { PageProps } from "../../hooks/useCluster";
import { type Params, useRoute } from "../../hooks/useRoute";
import { WithKeyspace } from "../../ui/keyspaces";
import { KeyBrowser } from "./KeyBrowser";
import { KeyDetail } from "./KeyDetail";
import { Keyspaces } from "./Keyspaces";

const BASE64 = /^([a-z\d+/]{4})*([a-z\d+/]{2}==|[a-z\d+/]{3}=)?$/i;

function keyIn({ key, key_base64 }: Params): Key | undefined {
  if (key) return { key };
  return key_base64 && BASE64.test(key_base64) ? { key_base64 } : undefined;
}

export function DataPage({ session, overview }: PageProps) {
  const selected = keyIn(useRoute().params);
  const [version, setVersion] = useState(0);
  const rescan = () => setVersion((last) => last + 1);
  return (
    <WithKeyspace dc={session.dc}>
      {({ all, chosen, scope }) => (
        <>
          <div class="browser">
            <KeyBrowser choice={{ all, chosen, scope }} selected={selected} version={version} onRescan={rescan} />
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
          <Keyspaces all={all} chosen={scope.keyspace} admin={session.admin} rules={overview.residency} />
        </>
      )}
    </WithKeyspace>
  );
}
