import type { PageProps } from "../../hooks/useCluster";
import { Health, healthOf } from "../../ui/status";
import { Answers } from "./Answers";
import { Levels } from "./Levels";
import { Problems } from "./Problems";
import { Traffic } from "./Traffic";

export function OverviewPage(props: PageProps) {
  const { overview } = props;
  const healthy = healthOf(overview) === "ok";
  // The charts come first, unless something is wrong.
  const details = (
    <>
      {(overview.problems.length > 0 || overview.moving > 0) && <Problems overview={overview} />}
      <Levels dcs={overview.dcs} />
    </>
  );
  return (
    <>
      <Health overview={overview} />
      <Answers overview={overview} />
      {!healthy && details}
      <Traffic {...props} />
      {healthy && details}
    </>
  );
}
