import type { AuditDocument, AuditEvent } from "../../api";
import { call } from "../../client";
import { count, plural, timestamp } from "../../format";
import { useResource } from "../../hooks/useResource";
import type { Query } from "../../routes";
import { Button } from "../../ui/controls";
import { Loaded, Prose } from "../../ui/feedback";
import { Incomplete } from "../../ui/Incomplete";
import { Badge, type Tone } from "../../ui/status";
import { Table } from "../../ui/Table";

type AuditQuery = Query<"GET /v1/admin/audit">;

export const OUTCOMES: Record<string, Tone> = {
  ok: "good",
  failed: "bad",
  denied: "bad",
  unknown: "warn",
  started: "warn",
};

const RECORDS_PER_PAGE = 50;

/** Appends older records. A page can end between records of equal time, so its last millisecond is read again. */
async function extend(filter: AuditQuery, shown: AuditDocument | undefined): Promise<AuditDocument> {
  const oldest = shown?.records.at(-1);
  if (!shown || !oldest) return call("GET /v1/admin/audit", { query: { ...filter, limit: RECORDS_PER_PAGE } });
  const until = Date.parse(oldest.time) + 1;
  const kept = shown.records.filter(({ time }) => Date.parse(time) >= until);
  const limit = RECORDS_PER_PAGE + shown.records.length - kept.length;
  const older = await call("GET /v1/admin/audit", {
    query: { ...filter, until: new Date(until).toISOString(), limit },
  });
  const problems = new Map(
    [...shown.problems, ...older.problems].map((problem) => [problem.node + problem.detail, problem]),
  );
  return { records: [...kept, ...older.records], more: older.more, problems: [...problems.values()] };
}

export function Records({ filter }: { filter: AuditQuery }) {
  const log = useResource<AuditDocument>((shown) => extend(filter, shown));
  return (
    <Loaded from={log}>
      {({ records, more, problems }) => (
        <>
          <Incomplete problems={problems} />
          <Table
            unpaged
            rows={records}
            id={(row) => row.id}
            empty="No records match."
            columns={[
              { title: "Time", long: true, cell: (row) => <Time {...row} /> },
              { title: "Event", long: true, cell: (row) => <Description {...row} /> },
              { title: "Caller", cell: (row) => <Caller {...row} /> },
              { title: "Outcome", cell: (row) => <Result {...row} /> },
            ]}
          />
          {records.length > 0 && (
            <div class="heading">
              <small>{plural(records.length, "record")}</small>
              {more && (
                <Button busy={log.reloading} onClick={log.reload}>
                  Load older
                </Button>
              )}
            </div>
          )}
        </>
      )}
    </Loaded>
  );
}

function Time({ time, node }: AuditEvent) {
  return (
    <>
      <time dateTime={time} title={time}>
        {timestamp(time)}
      </time>{" "}
      <small>on {node}</small>
    </>
  );
}

function Description({ action, object, details, error }: AuditEvent) {
  return (
    <>
      <strong>{action}</strong> {object && <code>{object}</code>}
      <ul class="pairs">
        {Object.entries(details).map(([name, text]) => (
          <li key={name}>
            <small>
              {name}: {text}
            </small>
          </li>
        ))}
      </ul>
      {error && (
        <small class="error">
          <Prose text={error} />
        </small>
      )}
    </>
  );
}

function Caller({ caller, role, protocol, address }: AuditEvent) {
  return (
    <>
      <p>
        {caller ?? <span class="muted">unidentified</span>} {role && <small>({role})</small>}
      </p>
      <small>
        {protocol} {address}
      </small>
    </>
  );
}

function Result(record: AuditEvent) {
  return (
    <>
      <Badge tone={OUTCOMES[record.outcome] ?? "neutral"}>{record.outcome}</Badge>
      {record.count > 1 && (
        <p>
          <small>{count(record.count)} times</small>
        </p>
      )}
    </>
  );
}
