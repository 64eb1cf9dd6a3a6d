// The filters of the audit log, which are kept in the URL.

import { useState } from "preact/hooks";
import { useRoute } from "../../hooks/useRoute";
import { useUrlField } from "../../hooks/useUrlField";
import { Card } from "../../ui/Card";
import { type Fields, Form, TextFilter } from "../../ui/controls";
import { OUTCOMES, Records } from "./Records";

export function AuditPage() {
  const { params, change } = useRoute();
  const { caller, action, object, outcome, before } = params;
  const [searches, setSearches] = useState(0);
  const outcomeField = useUrlField<HTMLSelectElement>(outcome);
  const beforeField = useUrlField<HTMLInputElement>(before);
  const filter = { caller, action, object, outcome, until: before && `${before}:00Z` };
  function search(fields: Fields) {
    change(Object.fromEntries(Object.entries(fields).map(([name, text]) => [name, text?.trim()])));
    setSearches(searches + 1);
  }
  return (
    <Card
      title="Audit log"
      hint="Administrative actions, flushes, failed logins and denied requests on all nodes, newest first."
    >
      <Form onSubmit={search}>
        <TextFilter label="Caller" name="caller" value={caller} placeholder="any" />
        <TextFilter label="Action starts with" name="action" value={action} placeholder="any" />
        <TextFilter label="Object" name="object" value={object} placeholder="any" />
        <label>
          Outcome
          <select ref={outcomeField} name="outcome" aria-label="Outcome">
            <option value="">any</option>
            {Object.keys(OUTCOMES).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <label>
          Before (UTC)
          <input ref={beforeField} type="datetime-local" name="before" />
        </label>
        <button type="submit">Search</button>
      </Form>
      <Records key={JSON.stringify([filter, searches])} filter={filter} />
    </Card>
  );
}
