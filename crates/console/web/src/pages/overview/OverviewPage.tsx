import type { PageProps } from "../../hooks/useCluster";
import { Health, healthOf } from "../../ui/status";
import { Answers } from "./Answers";
import { Levels } from "./Levels";
import { PausedRepair } from "./PausedRepair";
import { Problems } from "./Problems";
import { Traffic } from "./Traffic";

export function OverviewPage(props: PageProps) {
  const { overview } = props;
  const healthy = healthOf(overview) === "ok";
  // The charts come first, unless something is wrong.
  const details = (
    <>
      {(overview.problems.length > 0 || overview.moving > 0) && <Problems overview={overview} />}
      <Levels overview={overview} />
    </>
  );
  return (
    <>
      <Health overview={overview} />
      <PausedRepair intervalMs={overview.interval_ms} />
      <Answers overview={overview} />
      {!healthy && details}
      <Traffic {...props} />
      {healthy && details}
    </>
  );
}
