import type { PageProps } from "../../hooks/useCluster";
import { isLarge } from "../../lists";
import { Card } from "../../ui/Card";
import { Health } from "../../ui/status";
import { DevControls } from "./DevControls";
import { Diagram } from "./Diagram";
import { Links } from "./Links";
import { Nodes } from "./Nodes";
import { Racks } from "./Racks";
import { Replication } from "./Replication";

export function MapPage(props: PageProps) {
  const { overview, session } = props;
  const dev = session.dev && session.admin;
  return (
    <>
      <Health overview={overview} />
      <div class={dev ? "with-aside" : undefined}>
        <Card title="Datacenters" hint={`As seen from ${overview.node}. Nodes that it cannot reach count as down.`}>
          <Diagram overview={overview} />
        </Card>
        {dev && <DevControls {...props} />}
      </div>
      {isLarge(overview.nodes) && <Racks nodes={overview.nodes} />}
      <Links {...props} />
      <Replication links={overview.replication} />
      <Nodes nodes={overview.nodes} />
    </>
  );
}
