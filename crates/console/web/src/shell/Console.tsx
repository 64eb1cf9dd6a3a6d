// The frame around all pages: navigation, health, and the notice of a lost node.

import { useEffect } from "preact/hooks";
import type { ConsoleSession } from "../api";
import { clock } from "../format";
import { useCluster } from "../hooks/useCluster";
import { discardDrafts } from "../hooks/useDraft";
import { href, useRoute } from "../hooks/useRoute";
import { AccessPage } from "../pages/access/AccessPage";
import { ActivityPage } from "../pages/activity/ActivityPage";
import { AuditPage } from "../pages/audit/AuditPage";
import { ConflictsPage } from "../pages/conflicts/ConflictsPage";
import { DataPage } from "../pages/data/DataPage";
import { MaintenancePage } from "../pages/maintenance/MaintenancePage";
import { MapPage } from "../pages/map/MapPage";
import { OverviewPage } from "../pages/overview/OverviewPage";
import { TopologyPage } from "../pages/topology/TopologyPage";
import { Button } from "../ui/controls";
import { Loading } from "../ui/feedback";
import { Badge, HEALTH, Health, healthOf } from "../ui/status";
import { Brand } from "./Brand";
import { switchTheme } from "./theme";

const PAGES = [
  { id: "overview", title: "Overview", Page: OverviewPage },
  { id: "map", title: "Map", Page: MapPage },
  { id: "topology", title: "Topology", Page: TopologyPage },
  { id: "data", title: "Data", Page: DataPage },
  { id: "conflicts", title: "Conflicts", Page: ConflictsPage },
  { id: "maintenance", title: "Maintenance", Page: MaintenancePage },
] as const;

const ADMIN_PAGES = [
  { id: "activity", title: "Activity", Page: ActivityPage },
  { id: "access", title: "Access", Page: AccessPage },
  { id: "audit", title: "Audit", Page: AuditPage },
] as const;

export function Console({ session, onLogOut }: { session: ConsoleSession; onLogOut: () => void }) {
  const { page, params } = useRoute();
  const { data, error } = useCluster();
  const pages = session.admin ? [...PAGES, ...ADMIN_PAGES] : PAGES;
  const current = pages.find(({ id }) => id === page) ?? PAGES[0];
  const health = HEALTH[data && !error ? healthOf(data.overview) : "unknown"];
  const isRemoved = data?.overview.health === "unknown";

  useEffect(() => {
    document.title = `${current.title} · ${session.cluster} · Atoll`;
    scrollTo(0, 0);
    return () => {
      document.title = "Atoll";
    };
  }, [current, params.keyspace]);

  useEffect(() => discardDrafts, []);

  return (
    <>
      <header class="top">
        <div class="row">
          <Brand />
          <span class="muted">{session.cluster}</span>
          <Badge tone={health.tone}>{health.label}</Badge>
        </div>
        <nav aria-label="Pages">
          {pages.map(({ id, title }) => (
            <a
              key={id}
              href={href(id, { keyspace: params.keyspace })}
              aria-current={id === current.id ? "page" : undefined}
            >
              {title}
            </a>
          ))}
        </nav>
        <div class="account">
          <Button kind="quiet" onClick={switchTheme}>
            Theme
          </Button>
          <Button kind="quiet" onClick={onLogOut}>
            Log out
          </Button>
        </div>
      </header>
      {error && (
        <p class="lost bad" role="alert">
          <strong>Lost contact with {session.node}.</strong>{" "}
          {data && `This page shows the state at ${clock(data.receivedAt)}. `}
          Retrying; <code>atoll console</code> can open another node.
          <small>{error}</small>
        </p>
      )}
      <main class={error ? "page stale" : "page"}>
        <h1 class="visually-hidden">{current.title}</h1>
        {!session.admin && ADMIN_PAGES.some(({ id }) => id === page) && (
          <p class="note warn">
            The {page} page is for administrators. Log in with <code>atoll console</code> to see it.
          </p>
        )}
        {!data && <Loading />}
        {data && (isRemoved ? <Health overview={data.overview} /> : <current.Page {...data} session={session} />)}
      </main>
      <footer>
        As seen from {session.node} · Logged in as {session.name} ({session.admin ? "administrator" : "client"}) ·{" "}
        <a href="/console/NOTICES.txt">Licences</a>
      </footer>
    </>
  );
}
