import type { Overview } from "../../api";
import { count, markDatacenters, millis, plural } from "../../format";
import { href } from "../../hooks/useRoute";
import { Card } from "../../ui/Card";
import { Prose } from "../../ui/feedback";
import { Badge } from "../../ui/status";

export function Problems({ overview }: { overview: Overview }) {
  const { problem_groups, problems_omitted, moving, dcs } = overview;
  const problems = problem_groups ?? overview.problems;
  return (
    <Card title="Problems" actions={moving > 0 && <a href={href("topology")}>{plural(moving, "partition")} moving</a>}>
      {problems.length === 0 ? (
        <p class="empty">Nothing needs your attention.</p>
      ) : (
        <ul class="problems">
          {problems.map(({ code, severity, subject, detail, remedy, since_ms }) => (
            <li key={`${code} ${subject}`}>
              <div class="row">
                <strong>{subject}</strong>
                <Badge tone={severity === "notice" ? "neutral" : "bad"}>{code}</Badge>
                {since_ms !== null && <small>for {millis(since_ms)}</small>}
              </div>
              <Prose text={markDatacenters(detail, dcs)} />
              {remedy && (
                <p class="note neutral">
                  <strong>What to do:</strong> <Prose text={remedy} />
                </p>
              )}
            </li>
          ))}
        </ul>
      )}
      {!problem_groups && problems_omitted > 0 && (
        <p>
          <code>atoll status</code> lists {count(problems_omitted)} more.
        </p>
      )}
    </Card>
  );
}
