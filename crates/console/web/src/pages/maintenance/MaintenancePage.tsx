import type { PageProps } from "../../hooks/useCluster";
import { useRoute } from "../../hooks/useRoute";
import { Certificates } from "./Certificates";
import { Hints } from "./Hints";
import { Repair } from "./Repair";
import { Storage } from "./Storage";
import { Tombstones } from "./Tombstones";

const TOPICS = [
  { id: "repair", title: "Repair", Topic: Repair },
  { id: "hints", title: "Hints", Topic: Hints },
  { id: "tombstones", title: "Tombstones", Topic: Tombstones },
  { id: "storage", title: "Storage", Topic: Storage },
  { id: "certificates", title: "Certificates", Topic: Certificates },
] as const;

/** Every report asks all nodes, so only one is shown at a time. */
export function MaintenancePage({ session, overview }: PageProps) {
  const { params, link } = useRoute();
  const current = TOPICS.find(({ id }) => id === params.topic) ?? TOPICS[0];
  return (
    <>
      <nav class="tabs" aria-label="Topics">
        {TOPICS.map(({ id, title }) => (
          <a key={id} href={link({ topic: id })} aria-current={id === current.id}>
            {title}
          </a>
        ))}
      </nav>
      <current.Topic admin={session.admin} everyMs={5 * overview.interval_ms} />
    </>
  );
}
