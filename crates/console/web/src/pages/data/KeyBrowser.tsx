import { useState } from "preact/hooks";
import type { IndexReport } from "../../api";
import { type Key, keyId, keyName, keyNamed, keyOnly } from "../../bytes";
import type { Scope } from "../../client";
import { plural } from "../../format";
import { useRoute } from "../../hooks/useRoute";
import { type IndexQuery, useScan } from "../../hooks/useScan";
import { Card } from "../../ui/Card";
import { Button, type Fields, Form, Select, TextFilter } from "../../ui/controls";
import { Loaded } from "../../ui/feedback";
import { type Choice, KeyspaceSelect, LevelSelect } from "../../ui/keyspaces";
import { QueryForm } from "./QueryForm";

const KEYS_PER_PAGE = 50;

/** No index can have this name. */
const NO_INDEX = "(none)";

interface Listing {
  scope: Scope;
  selected?: Key;
}

interface Props {
  choice: Choice;
  indexes: IndexReport[];
  selected?: Key;
  version: number;
  onRescan: () => void;
}

export function KeyBrowser({ choice, indexes, selected, version, onRescan }: Props) {
  const { scope } = choice;
  const {
    params: { prefix = "", index: name },
    change,
  } = useRoute();
  const index = indexes.find((known) => known.name === name);
  const listKey = `${version} ${scope.keyspace} ${scope.level}`;
  function submit({ text = "", open }: Fields) {
    if (open) change(keyOnly(keyNamed(text)));
    else if (text === prefix) onRescan();
    else change({ prefix: text });
  }
  return (
    <Card title={`Keys in ${scope.keyspace}`}>
      <div class="fields">
        <KeyspaceSelect {...choice} />
        <LevelSelect {...scope} />
        {indexes.length > 0 && (
          <Select
            label="Index"
            options={[NO_INDEX, ...indexes.map((known) => known.name)]}
            value={index?.name ?? NO_INDEX}
            onChange={(chosen) => change({ index: chosen === NO_INDEX ? undefined : chosen })}
          />
        )}
      </div>
      {index ? (
        <IndexBrowser
          key={`${scope.keyspace} ${name} ${index.fields}`}
          {...{ scope, selected, index, listKey, onRescan }}
        />
      ) : (
        <>
          <Form key={scope.keyspace} onSubmit={submit}>
            <TextFilter label="Prefix or key" name="text" value={prefix} />
            <button type="submit">List</button>
            <button type="submit" name="open" value="yes">
              Open
            </button>
          </Form>
          <KeyList key={`${listKey} ${prefix}`} scope={scope} selected={selected} prefix={prefix} />
        </>
      )}
    </Card>
  );
}

interface IndexProps extends Listing {
  index: IndexReport;
  /** The list reloads when this changes. */
  listKey: string;
  onRescan: () => void;
}

/** The operands are parts of values, so they stay out of the URL and the browser's history. */
function IndexBrowser({ index, listKey, onRescan, ...listing }: IndexProps) {
  const [query, setQuery] = useState<IndexQuery | undefined>(
    index.per_group ? undefined : { index: index.name, bounds: {} },
  );
  function run(next: IndexQuery) {
    setQuery(next);
    onRescan();
  }
  return (
    <>
      <QueryForm index={index} onQuery={run} />
      {query && <KeyList key={listKey} {...listing} query={query} />}
    </>
  );
}

function KeyList({ scope, selected = {}, prefix, query }: Listing & { prefix?: string; query?: IndexQuery }) {
  const { link } = useRoute();
  const scan = useScan(scope, query ?? { prefix, keys_only: true, limit: KEYS_PER_PAGE }, KEYS_PER_PAGE);
  return (
    <Loaded from={scan}>
      {({ items, cursor }) => (
        <>
          <ul class="keys">
            {(cursor || query ? items : items.toSorted((a, b) => keyName(a).localeCompare(keyName(b)))).map(
              (item, position) => (
                // A query can return a key twice.
                <li key={`${position} ${keyId(item)}`}>
                  <a href={link({ ...keyOnly(item) })} aria-current={keyId(item) === keyId(selected)}>
                    {keyName(item)}
                  </a>
                </li>
              ),
            )}
          </ul>
          <div class="heading">
            <small>
              {plural(items.length, "key")}
              {cursor && (query ? " so far" : " so far, in storage order")}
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
