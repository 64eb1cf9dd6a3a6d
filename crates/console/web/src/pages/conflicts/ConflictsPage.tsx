import { useState } from "preact/hooks";
import { keyId } from "../../bytes";
import type { Scope } from "../../client";
import type { PageProps } from "../../hooks/useCluster";
import { useRoute } from "../../hooks/useRoute";
import { useScan } from "../../hooks/useScan";
import { Card } from "../../ui/Card";
import { Button, Form, TextFilter } from "../../ui/controls";
import { Loaded } from "../../ui/feedback";
import { conflictMode, KeyspaceSelect, LevelSelect, WithKeyspace } from "../../ui/keyspaces";
import { Conflict } from "./Conflict";

const CONFLICTS_PER_PAGE = 10;

export function ConflictsPage({ session }: PageProps) {
  const {
    params: { prefix = "" },
    change,
  } = useRoute();
  const [searches, setSearches] = useState(0);
  return (
    <WithKeyspace dc={session.dc}>
      {(choice) => (
        <>
          <Card
            title="Keys with siblings"
            hint="Concurrent writes are all kept, as siblings. Choose one or merge them; a write that arrives meanwhile is not lost."
          >
            <Form onSubmit={(fields) => (fields.prefix === prefix ? setSearches(searches + 1) : change(fields))}>
              <KeyspaceSelect {...choice} />
              <LevelSelect {...choice.scope} />
              <TextFilter key={choice.chosen.name} label="Prefix" name="prefix" value={prefix} />
              <button type="submit">Search</button>
            </Form>
          </Card>
          {conflictMode(choice.chosen) === "siblings" ? (
            <Results
              key={JSON.stringify([choice.scope, prefix, searches])}
              scope={choice.scope}
              prefix={prefix}
              writable={choice.chosen.writable}
            />
          ) : (
            <p class="card empty">
              {choice.chosen.name} never has siblings: its conflict mode is {conflictMode(choice.chosen)}.
            </p>
          )}
        </>
      )}
    </WithKeyspace>
  );
}

function Results({ scope, prefix, writable }: { scope: Scope; prefix: string; writable: boolean }) {
  const scan = useScan(scope, { prefix, siblings_only: true }, CONFLICTS_PER_PAGE);
  const [shown, setShown] = useState(CONFLICTS_PER_PAGE);
  function more(found: number) {
    if (found <= shown) scan.reload();
    setShown(Math.min(found, shown) + CONFLICTS_PER_PAGE);
  }
  return (
    <Loaded from={scan}>
      {({ items, cursor }) => (
        <>
          {items.length === 0 && (
            <p class="card empty">
              {cursor
                ? "No conflicts in the keys searched so far."
                : `No conflicts in ${scope.keyspace}${prefix && " with this prefix"}.`}
            </p>
          )}
          {items.slice(0, shown).map((item) => (
            <Conflict key={keyId(item)} scope={scope} item={item} writable={writable} />
          ))}
          {(cursor || items.length > shown) && (
            <Button busy={scan.reloading} onClick={() => more(items.length)}>
              Continue the search
            </Button>
          )}
        </>
      )}
    </Loaded>
  );
}
