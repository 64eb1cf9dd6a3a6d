import { useState } from "preact/hooks";
import type { Link } from "../../api";
import { micros, millis, traffic } from "../../format";
import type { PageProps, Sample } from "../../hooks/useCluster";
import { Card } from "../../ui/Card";
import { Chart } from "../../ui/Chart";
import { Button } from "../../ui/controls";
import { Badge, TONES } from "../../ui/status";
import { Table } from "../../ui/Table";

const nameOf = (link: Link) => `${link.from} → ${link.to}`;

export function Links({ overview: { links }, history }: PageProps) {
  const [name, setName] = useState("");
  const chosen = links.find((link) => nameOf(link) === name) ?? links[0];
  if (!chosen) return null;
  const earlier = (sample: Sample) => sample.links?.find(({ from, to }) => from === chosen.from && to === chosen.to);
  const roundTripMs = (sample: Sample) => {
    const us = earlier(sample)?.rtt_us ?? null;
    return us && us / 1000;
  };
  return (
    <div class="halves">
      <Card title="Links" hint="Lag is how far the receiver is behind the sender's writes.">
        <Table
          rows={links.toSorted((a, b) => Number(a.state === "up") - Number(b.state === "up"))}
          id={nameOf}
          columns={[
            {
              title: "Link",
              cell: (link) => (
                <Button kind="link" pressed={link === chosen} onClick={() => setName(nameOf(link))}>
                  {nameOf(link)}
                </Button>
              ),
            },
            { title: "State", cell: ({ state }) => <Badge tone={TONES[state]}>{state}</Badge> },
            { title: "Round trip", measure: (link) => link.rtt_us, format: micros },
            { title: "Lag", measure: (link) => link.lag_ms, format: millis },
            { title: "Traffic", measure: (link) => link.bytes_per_second, format: traffic },
          ]}
        />
      </Card>
      <Card title={`History of ${nameOf(chosen)}`} hint="Choose another link in the table.">
        <Chart
          history={history}
          format={millis}
          empty="No measurements"
          series={[
            { label: "round trip", hue: 0, value: roundTripMs },
            { label: "lag", hue: 1, value: (sample) => earlier(sample)?.lag_ms ?? null },
          ]}
        />
      </Card>
    </div>
  );
}
