import type { PageProps } from "../../hooks/useCluster";
import { Health } from "../../ui/status";
import { Answers } from "./Answers";
import { Levels } from "./Levels";
import { Problems } from "./Problems";
import { Traffic } from "./Traffic";

export function OverviewPage(props: PageProps) {
  const { overview } = props;
  return (
    <>
      <Health overview={overview} />
      <Answers overview={overview} />
      <div class="halves">
        <Levels dcs={overview.dcs} />
        <Problems overview={overview} />
      </div>
      <Traffic {...props} />
    </>
  );
}
