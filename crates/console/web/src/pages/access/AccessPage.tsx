import type { AccessDocument, ClientAccess } from "../../api";
import { call } from "../../client";
import { rateLimit } from "../../format";
import type { PageProps } from "../../hooks/useCluster";
import { useResource } from "../../hooks/useResource";
import { href } from "../../hooks/useRoute";
import { Card } from "../../ui/Card";
import { Loaded, Prose } from "../../ui/feedback";
import { Table } from "../../ui/Table";
import { AccessBadge, GrantList } from "./grants";

const DEFAULTS = {
  open: "New keyspaces are open: every client can read and write them until their first grant. To change this, run `atoll keyspace default-access closed`.",
  closed: "New keyspaces are closed: a client needs a grant to use them.",
};

export function AccessPage({ overview }: PageProps) {
  const access = useResource(() => call("GET /v1/admin/access"), { everyMs: 10_000, version: overview.epoch });
  return (
    <Loaded from={access}>
      {(data) => (
        <>
          <p class={`note ${data.default_access === "open" ? "warn" : "good"}`}>
            <Prose text={data.default_access === "open" ? DEFAULTS.open : DEFAULTS.closed} />
          </p>
          <Keyspaces {...data} />
          <Clients {...data} />
        </>
      )}
    </Loaded>
  );
}

function Keyspaces({ keyspaces }: AccessDocument) {
  return (
    <Card
      title="Keyspaces"
      hint={<Prose text="Administrators can use all keyspaces. Add a client with `atoll keyspace grant`." />}
    >
      <Table
        rows={keyspaces}
        id={(row) => row.name}
        empty="There are no keyspaces."
        columns={[
          { title: "Keyspace", cell: ({ name }) => <a href={href("data", { keyspace: name })}>{name}</a> },
          { title: "Access", cell: (row) => <AccessBadge {...row} /> },
          {
            title: "Grants",
            long: true,
            cell: ({ grants }) => <GrantList grants={grants.map(({ client, right }) => ({ name: client, right }))} />,
          },
        ]}
      />
    </Card>
  );
}

function Clients({ clients, keyspaces }: AccessDocument) {
  const grants = Map.groupBy(
    keyspaces.flatMap(({ name, grants }) => grants.map((grant) => ({ ...grant, name }))),
    ({ client }) => client,
  );
  return (
    <Card
      title="Clients"
      hint={
        <Prose text="Names with a grant, password or rate limit. For issued certificates, run `atoll cert list`." />
      }
    >
      <Table
        rows={clients}
        id={(row) => row.name}
        empty="No client has a grant, password or rate limit."
        columns={[
          { title: "Client", cell: (row) => row.name },
          {
            title: "Limit per node",
            cell: (row) => <span class={row.rate_limit ? undefined : "muted"}>{rateLimit(row.rate_limit)}</span>,
          },
          { title: "Grants", long: true, cell: (row) => <GrantList grants={grants.get(row.name) ?? []} /> },
          { title: "Password IDs", long: true, cell: (row) => <Passwords {...row} /> },
        ]}
      />
    </Card>
  );
}

function Passwords({ passwords }: ClientAccess) {
  if (passwords.length === 0) return <span class="muted">none; needs a certificate</span>;
  return (
    <ul>
      {passwords.map(({ id, created_at }) => (
        <li key={id}>
          <code>{id}</code> <small>created {created_at.split("T")[0]}</small>
        </li>
      ))}
    </ul>
  );
}
