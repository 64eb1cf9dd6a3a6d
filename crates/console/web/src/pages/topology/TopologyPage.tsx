import { call } from "../../client";
import type { PageProps } from "../../hooks/useCluster";
import { useResource } from "../../hooks/useResource";
import { Loaded } from "../../ui/feedback";
import { WithKeyspace } from "../../ui/keyspaces";
import { Moves } from "./Moves";
import { Ownership } from "./Ownership";
import { Planner } from "./Planner";
import { Scaling } from "./Scaling";

export function TopologyPage(props: PageProps) {
  const { overview, session } = props;
  const topology = useResource(() => call("GET /v1/admin/topology"), { version: overview.epoch });
  return (
    <>
      <WithKeyspace dc={session.dc}>{(choice) => <Ownership choice={choice} epoch={overview.epoch} />}</WithKeyspace>
      <Moves {...props} />
      {session.admin && <Loaded from={topology}>{(data) => <Planner topology={data} own={session.node} />}</Loaded>}
      <Scaling />
    </>
  );
}
