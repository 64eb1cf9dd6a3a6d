import { type Key, keyId, keyName, keyOnly } from "../../bytes";
import type { Scope } from "../../client";
import { plural } from "../../format";
import { useRoute } from "../../hooks/useRoute";
import { useScan } from "../../hooks/useScan";
import { Card } from "../../ui/Card";
import { Button, type Fields, Form } from "../../ui/controls";
import { Loaded } from "../../ui/feedback";
import { type Choice, KeyspaceSelect, LevelSelect } from "../../ui/keyspaces";

const KEYS_PER_PAGE = 50;

interface Listing {
  scope: Scope;
  selected?: Key;
}

interface Props {
  choice: Choice;
  selected?: Key;
  version: number;
  onRescan: () => void;
}

export function KeyBrowser({ choice, selected, version, onRescan }: Props) {
  const { scope } = choice;
  const {
    params: { prefix = "" },
    change,
  } = useRoute();
  function submit({ text, open }: Fields) {
    if (open) change({ key: text, key_base64: undefined });
    else if (text === prefix) onRescan();
    else change({ prefix: text });
  }
  return (
    <Card title={`Keys in ${scope.keyspace}`}>
      <div class="fields">
        <KeyspaceSelect {...choice} />
        <LevelSelect {...scope} />
      </div>
      <Form key={scope.keyspace} onSubmit={submit}>
        <label>
          Prefix or key
          <input name="text" defaultValue={prefix} autocapitalize="off" />
        </label>
        <button type="submit">List</button>
        <button type="submit" name="open" value="yes">
          Open
        </button>
      </Form>
      <KeyList
        key={`${version} ${scope.keyspace} ${scope.level} ${prefix}`}
        scope={scope}
        selected={selected}
        prefix={prefix}
      />
    </Card>
  );
}

function KeyList({ scope, selected = {}, prefix }: Listing & { prefix: string }) {
  const { link } = useRoute();
  const scan = useScan(scope, { prefix, keys_only: true, limit: KEYS_PER_PAGE }, KEYS_PER_PAGE);
  return (
    <Loaded from={scan}>
      {({ items, cursor }) => (
        <>
          <ul class="keys">
            {(cursor ? items : items.toSorted((a, b) => keyName(a).localeCompare(keyName(b)))).map((item) => (
              <li key={keyId(item)}>
                <a href={link({ ...keyOnly(item) })} aria-current={keyId(item) === keyId(selected)}>
                  {keyName(item)}
                </a>
              </li>
            ))}
          </ul>
          <div class="heading">
            <small>
              {plural(items.length, "key")}
              {cursor && " so far, in storage order"}
            </small>
            {cursor && (
              <Button busy={scan.reloading} onClick={scan.reload}>
                Load more
              </Button>
            )}
          </div>
        </>
      )}
    </Loaded>
  );
}
