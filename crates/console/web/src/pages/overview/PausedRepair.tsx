import { call } from "../../client";
import { plural } from "../../format";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";

/** The report asks every node, so it is polled less often than the overview. */
const INTERVALS_PER_POLL = 10;

export function PausedRepair({ intervalMs }: { intervalMs: number }) {
  const report = useResource(() => call("GET /v1/admin/repair"), { everyMs: INTERVALS_PER_POLL * intervalMs });
  const paused = report.data?.filter((row) => row.paused) ?? [];
  if (paused.length === 0) return null;
  return (
    <p class="note warn">
      Repair is paused on {plural(paused.length, "node")}, so replicas can stay different. Resume it under{" "}
      <a href={href("maintenance")}>Maintenance</a>.
    </p>
  );
}
