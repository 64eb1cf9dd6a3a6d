import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Keyspace } from "../../api";
import { contentOf, type Key, keyBytes, keyId, keyName } from "../../bytes";
import { call, type Scope } from "../../client";
import { useAction } from "../../hooks/useAction";
import { useDraft } from "../../hooks/useDraft";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";
import { createKey, deleteKey, readKey, writeKey } from "../../keys";
import { oldestFirst } from "../../lists";
import { Card } from "../../ui/Card";
import { Confirm } from "../../ui/Confirm";
import { Button } from "../../ui/controls";
import { Loaded, Outcome } from "../../ui/feedback";
import { conflictMode } from "../../ui/keyspaces";
import { ValueView } from "../../ui/ValueView";
import { ReplicaVersions } from "./ReplicaVersions";
import { type Edit, editOf, ValueEditor } from "./ValueEditor";

/** What happens to a write that arrives after the key was read, by conflict mode. */
const NEWER_WRITES: Record<string, string> = {
  siblings: "A value that was written meanwhile is kept.",
  merged: "This fails if the key was written meanwhile. Of concurrent strings on different replicas, the newer wins.",
  serial: "This fails if the key has changed meanwhile.",
  lww: "A value that was written meanwhile is lost too.",
};

interface Props {
  scope: Scope;
  item: Key;
  keyspace: Keyspace;
  /** The key may have been created or deleted. */
  onListChange: () => void;
}

export function KeyDetail({ scope, item, keyspace, onListChange }: Props) {
  const { writable } = keyspace;
  const newerWrites = NEWER_WRITES[conflictMode(keyspace)] ?? "";
  const [edit, setEdit] = useDraft<Edit>("data", scope.keyspace, keyId(item));
  // Not in the editor, which can be closed while its write is in flight.
  const saving = useAction();
  const [refreshes, setRefreshes] = useState(0);
  const version = `${scope.level} ${refreshes}`;
  const panel = useRef<HTMLDivElement | null>(null);
  const name = keyName(item);
  const replicas = useResource(
    () =>
      call("GET /v1/admin/keyspaces/{keyspace}/replicas", { keyspace: scope.keyspace, query: { key: keyBytes(item) } }),
    { version },
  );
  const read = useResource(() => readKey(scope, item), { version });
  const editable = useMemo(() => read.data && editOf(read.data), [read.data]);
  const refresh = () => setRefreshes((last) => last + 1);

  // On a phone, this panel is below the list.
  useEffect(() => {
    panel.current?.scrollIntoView({ block: "nearest" });
  }, []);

  async function remove() {
    if (!read.data?.values?.length) return;
    await deleteKey(scope, item, read.data);
    switchEdit(undefined);
    refresh();
    onListChange();
  }

  function switchEdit(next: Edit | undefined) {
    setEdit(next);
    saving.clear();
  }

  async function save({ read, value, draft }: Edit) {
    try {
      if (value) await writeKey(scope, item, read, contentOf(draft), [value]);
      else await createKey(scope, item, read, contentOf(draft), keyspace);
      setEdit(undefined);
    } finally {
      // A failed write may have been applied too.
      refresh();
      if (!value) onListChange();
    }
  }

  return (
    <div ref={panel} class="fill">
      <Card
        title={name}
        step={edit !== undefined}
        actions={
          <>
            <Button onClick={refresh}>Refresh</Button>
            {writable && editable && (
              <Button disabled={edit !== undefined || saving.busy} onClick={() => switchEdit(editable)}>
                {editable.value ? "Edit" : "Create"}
              </Button>
            )}
            {writable && (
              <Confirm
                verb="Delete"
                title="Delete this key"
                name={name}
                disabled={!read.data?.values?.length}
                consequence={`The values shown here are permanently deleted on all replicas. ${newerWrites}`}
                onConfirm={remove}
              />
            )}
          </>
        }
      >
        <Loaded from={read}>
          {({ values }) => (
            <>
              {!values?.length && !edit && <p class="empty">This key has no value.</p>}
              {values && values.length > 1 && (
                <p class="note warn">
                  This key has {values.length} concurrent values.{" "}
                  <a href={href("conflicts", { ...scope, prefix: name })}>
                    {writable ? "Resolve the conflict" : "Compare them"}
                  </a>
                </p>
              )}
              {oldestFirst(values ?? []).map((value) => (
                <ValueView key={value} value={value} />
              ))}
            </>
          )}
        </Loaded>
        {edit && (
          <ValueEditor
            edit={edit}
            hint={`Saving ${edit.value ? "replaces the value" : "creates the key"}. ${newerWrites}`}
            keyspace={keyspace}
            onChange={(draft) => setEdit({ ...edit, draft })}
            onSave={() => saving.run(() => save(edit))}
            onCancel={() => {
              switchEdit(undefined);
              refresh();
            }}
          />
        )}
        <Outcome action={saving} />
        <Loaded from={replicas}>{(data) => <ReplicaVersions {...data} />}</Loaded>
      </Card>
    </div>
  );
}
