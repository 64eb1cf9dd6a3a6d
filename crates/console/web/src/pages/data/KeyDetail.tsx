import { useEffect, useRef, useState } from "preact/hooks";
import type { Key } from "../../api";
import { keyBytes, keyName } from "../../bytes";
import { call, operate, type Scope } from "../../client";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";
import { oldestFirst } from "../../lists";
import { Card } from "../../ui/Card";
import { Confirm } from "../../ui/Confirm";
import { Button } from "../../ui/controls";
import { Loaded } from "../../ui/feedback";
import { ValueView } from "../../ui/ValueView";
import { ReplicaVersions } from "./ReplicaVersions";

interface Props {
  scope: Scope;
  item: Key;
  writable: boolean;
  onDeleted: () => void;
}

export function KeyDetail({ scope, item, writable, onDeleted }: Props) {
  const [version, setVersion] = useState(0);
  const panel = useRef<HTMLDivElement | null>(null);
  const name = keyName(item);
  const replicas = useResource(
    () =>
      call("GET /v1/admin/keyspaces/{keyspace}/replicas", { keyspace: scope.keyspace, query: { key: keyBytes(item) } }),
    { version },
  );
  const read = useResource(() => operate(scope, { op: "get", ...item }), { version });
  const refresh = () => setVersion(version + 1);

  // On a phone, this panel is below the list.
  useEffect(() => {
    panel.current?.scrollIntoView({ block: "nearest" });
  }, []);

  async function remove() {
    await operate(scope, { op: "delete", ...item, context: read.data?.context });
    refresh();
    onDeleted();
  }

  return (
    <div ref={panel}>
      <Card
        title={name}
        actions={
          <>
            <Button onClick={refresh}>Refresh</Button>
            {writable && (
              <Confirm
                verb="Delete"
                title="Delete this key"
                name={name}
                disabled={!read.data?.values?.length}
                consequence="The values shown here are deleted on all replicas. This cannot be undone."
                onConfirm={remove}
              />
            )}
          </>
        }
      >
        <Loaded from={read}>
          {({ values = [] }) => (
            <>
              {values.length === 0 && <p class="empty">This key has no value.</p>}
              {values.length > 1 && (
                <p class="note warn">
                  This key has {values.length} concurrent values.{" "}
                  <a href={href("conflicts", { ...scope, prefix: item.key })}>
                    {writable ? "Resolve the conflict" : "Compare them"}
                  </a>
                </p>
              )}
              {oldestFirst(values).map((value) => (
                <ValueView key={value} value={value} />
              ))}
            </>
          )}
        </Loaded>
        <Loaded from={replicas}>{(data) => <ReplicaVersions {...data} />}</Loaded>
      </Card>
    </div>
  );
}
