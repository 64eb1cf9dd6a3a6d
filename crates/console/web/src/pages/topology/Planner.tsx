import { useState } from "preact/hooks";
import type { TopologyDocument } from "../../api";
import { useDraft } from "../../hooks/useDraft";
import { Card } from "../../ui/Card";
import { Button, Form, Select } from "../../ui/controls";
import { type Change, KINDS, stage } from "./changes";
import { PlanView } from "./PlanView";

/** `own` is the node that serves the console. */
export function Planner({ topology, own }: { topology: TopologyDocument; own: string }) {
  const [staged = [], setStaged] = useDraft<Change[]>("topology");
  const ownLast = topology.nodes.toSorted((a, b) => Number(a.node === own) - Number(b.node === own));
  const [applied, setApplied] = useState(false);
  const voters = topology.nodes.filter(({ voter }) => voter).map(({ node }) => node);
  function add(change: Change) {
    setStaged(stage(staged, change));
    setApplied(false);
  }
  function finish() {
    setStaged([]);
    setApplied(true);
  }
  return (
    <Card
      title="Plan a change"
      step={staged.length}
      hint={`Nothing changes until you apply the plan. That needs ${topology.votes_needed} of the voters ${voters.join(", ")}.`}
    >
      <ChangeForm topology={{ ...topology, nodes: ownLast }} onAdd={add} />
      {applied && (
        <p class="note good" role="status">
          The plan was applied.
        </p>
      )}
      {staged.map((change) => (
        <div key={change.text} class="note neutral heading">
          {change.text}
          <Button kind="link" onClick={() => setStaged(staged.filter((other) => other !== change))}>
            Discard
          </Button>
        </div>
      ))}
      {staged.length > 0 && (
        <PlanView key={JSON.stringify(staged)} staged={staged} topology={topology} own={own} onApplied={finish} />
      )}
    </Card>
  );
}

function ChangeForm({ topology, onAdd }: { topology: TopologyDocument; onAdd: (change: Change) => void }) {
  const [title, setTitle] = useState("Change a weight");
  const kind = KINDS[title];
  return (
    <Form onSubmit={(fields) => kind && onAdd(kind.change(fields))}>
      <Select label="Change" options={Object.keys(KINDS)} value={title} onChange={setTitle} />
      {kind?.fields.map(({ name, label, example, options }) =>
        options ? (
          <Select key={title + name} label={label} name={name} options={options(topology)} />
        ) : (
          <label key={title + name}>
            {label}
            <input name={name} placeholder={`e.g. ${example}`} autocapitalize="off" required />
          </label>
        ),
      )}
      <button type="submit" class="primary">
        Add to plan
      </button>
    </Form>
  );
}
