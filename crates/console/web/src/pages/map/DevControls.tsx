// Faults and load, which only `atoll dev` offers.

import { useState } from "preact/hooks";
import type { Done } from "../../api";
import { call } from "../../client";
import { useAction } from "../../hooks/useAction";
import type { PageProps } from "../../hooks/useCluster";
import { href } from "../../hooks/useRoute";
import { Card } from "../../ui/Card";
import { Confirm } from "../../ui/Confirm";
import { Button, Select } from "../../ui/controls";
import { Outcome } from "../../ui/feedback";
import { Faults } from "./Faults";
import { LoadButton } from "./LoadButton";

const ALL_OTHERS = "all others";
const DELAY_MS = 200;
const RATE_KBIT = 500;

interface Props {
  targets: string[];
  run: (request: () => Promise<Done>) => void;
}

export function DevControls({ overview, session }: PageProps) {
  const action = useAction();
  const [finished, setFinished] = useState(0);
  const [added, setAdded] = useState<string>();
  const run: Props["run"] = (request) =>
    action.run(async () => (await request().finally(() => setFinished((count) => count + 1))).message);
  async function add() {
    const done = await call("POST /v1/dev/add", { body: {} });
    setAdded(done.message);
    return done;
  }
  const targets = [...overview.dcs.map(({ dc }) => dc), ...overview.nodes.map(({ node }) => node)];
  // A cut between two other datacenters is the clearer default, because both stay visible from here.
  const ownLast = [...targets.filter((target) => target !== session.dc), session.dc];
  const others = targets.filter((target) => target !== session.dc && target !== session.node);
  return (
    <Card
      title="Try a failure"
      hint={
        <>
          Only in <code>atoll dev</code>
        </>
      }
    >
      <fieldset aria-busy={action.busy}>
        <legend>Processes</legend>
        <Processes targets={others} run={run} />
        <small>{session.node} serves this page, so it stays up.</small>
      </fieldset>
      <fieldset aria-busy={action.busy}>
        <legend>Network</legend>
        <Network targets={ownLast} run={run} />
        <Faults nodes={overview.nodes} version={finished} />
      </fieldset>
      <fieldset aria-busy={action.busy}>
        <legend>Cluster</legend>
        <div class="row">
          <LoadButton />
          <Button onClick={() => run(add)}>Add a node</Button>
        </div>
      </fieldset>
      <Outcome action={action} />
      {added && action.message === added && <a href={href("topology")}>Follow the move</a>}
    </Card>
  );
}

/** A choice that falls back to the first option. */
function useOption(options: string[]) {
  const [chosen, onChange] = useState("");
  return { options, onChange, value: options.includes(chosen) ? chosen : (options[0] ?? "") };
}

function Processes({ targets, run }: Props) {
  const choice = useOption(targets);
  const target = choice.value;
  async function kill(confirm: string) {
    const done = await call("POST /v1/dev/kill", { body: { target, confirm } });
    run(async () => done);
  }
  return (
    <div class="fields">
      <Select label="Datacenter or node" {...choice} />
      <Confirm
        verb="Kill"
        title={`Kill ${target}`}
        name={target}
        disabled={!target}
        consequence="It gets SIGKILL, and stays down until you start it. Its data is kept."
        onConfirm={kill}
      />
      <Button disabled={!target} onClick={() => run(() => call("POST /v1/dev/start", { body: { target } }))}>
        Start
      </Button>
    </div>
  );
}

function Network({ targets, run }: Props) {
  const one = useOption(targets);
  const other = useOption([...targets.filter((target) => target !== one.value), ALL_OTHERS]);
  const body = { one: one.value, other: other.value === ALL_OTHERS ? undefined : other.value };
  return (
    <>
      <div class="fields">
        <Select label="Between" {...one} />
        <Select label="and" {...other} />
      </div>
      <div class="row">
        <Button onClick={() => run(() => call("POST /v1/dev/cut", { body }))}>Cut</Button>
        <Button onClick={() => run(() => call("POST /v1/dev/delay", { body: { ...body, delay_ms: DELAY_MS } }))}>
          Delay {DELAY_MS} ms
        </Button>
        <Button onClick={() => run(() => call("POST /v1/dev/rate", { body: { ...body, kbit_per_second: RATE_KBIT } }))}>
          Limit to {RATE_KBIT} kbit/s
        </Button>
        <Button onClick={() => run(() => call("POST /v1/dev/heal"))}>Heal all</Button>
      </div>
    </>
  );
}
