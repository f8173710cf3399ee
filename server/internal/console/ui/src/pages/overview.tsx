import type { ComponentChildren } from 'preact';
import { path } from '../api';
import { note } from '../flow';
import { brief, counted, duration, perSecond, size } from '../format';
import { record } from '../history';
import { connection, useLive } from '../live';
import { Chart } from '../parts/chart';
import { MayFail } from '../parts/cluster';
import { LogFiles } from '../parts/log_files';
import { Empty, Head, Panel } from '../parts/panel';
import { Spark } from '../parts/spark';
import { Name, visible } from '../parts/text';
import { href, tried } from '../route';
import { mayMonitor, mayReadLog, useScope } from '../scope';
import type { Finding, Node, Overview, VHost } from '../types';

export function OverviewPage() {
  const scope = useScope();
  const { vhost } = scope;
  const overview = useLive<Overview>('/api/overview').body;
  const host = useLive<VHost>(vhost && `/api/vhosts${path(vhost)}`).body;
  const node = useLive<Node[]>(mayMonitor(scope) ? '/api/nodes' : '').body?.[0];
  const findings = useLive<Finding[]>('/api/attention').body; // the last: the broker's first look takes a second
  if (host) note(vhost, { message_stats: host.message_stats, queue_totals: host });
  if (node) record('node', [node.disk_free, node.mem_used]);
  const stats = vhost ? host?.message_stats : overview?.message_stats;
  const totals = vhost ? host : overview?.queue_totals;
  const objects = overview?.object_totals;
  return (
    <>
      <Head
        title="Overview"
        chips={!connection.fault && overview?.millrace_cluster && <MayFail nodes={overview.millrace_cluster.may_fail} />}
      />
      <div class="grid tiles">
        <Tile label="Published" value={perSecond(stats?.publish_details?.rate)} unit="/s" track={`flow ${vhost}`}>
          {brief(stats?.publish ?? 0)} since the start
        </Tile>
        <Tile
          label="Delivered"
          value={perSecond(stats?.deliver_get_details?.rate)}
          unit="/s"
          track={`flow ${vhost}`}
          line={1}
          color="out"
        >
          {objects && `to ${counted(objects.consumers, 'consumer')}`}
        </Tile>
        <Tile label="Ready" value={brief(totals?.messages_ready ?? 0)} track={`waiting ${vhost}`}>
          {objects && `in ${counted(objects.queues, 'queue')}`}
        </Tile>
        <Tile label="Unacked" value={brief(totals?.messages_unacknowledged ?? 0)} track={`waiting ${vhost}`} line={1} color="out">
          held by consumers
        </Tile>
        {node && (
          <Tile label="Disk free" value={size(node.disk_free)} track="node" color="ack">
            {node.millrace_disk_full_in_seconds
              ? `full in ${duration(node.millrace_disk_full_in_seconds)}`
              : `at least ${size(node.disk_free_limit)} needed`}
          </Tile>
        )}
      </div>
      <div class="grid two">
        <Panel
          title="Flow"
          note="messages a second"
          legend={[
            ['in', 'published'],
            ['out', 'delivered'],
            ['ack', 'acked'],
          ]}
        >
          <Chart
            of={`flow ${vhost}`}
            rate
            label="Published, delivered and acked messages a second in the last 15 minutes"
            lines={[
              { label: 'published', color: 'in', fill: true },
              { label: 'delivered', color: 'out' },
              { label: 'acked', color: 'ack' },
            ]}
          />
        </Panel>
        <Panel title="Needs attention" note={findings?.length}>
          {findings?.length === 0 && <Empty>Nothing needs attention.</Empty>}
          <ul class="attention">
            {findings?.map((finding) => (
              <Attention key={`${finding.kind} ${finding.vhost} ${finding.queue} ${finding.text}`} of={finding} />
            ))}
          </ul>
        </Panel>
      </div>
      {mayReadLog(scope) && <LogFiles />}
    </>
  );
}

interface TileProps {
  label: string;
  value: string;
  unit?: string;
  track: string;
  line?: number;
  color?: string;
  children?: ComponentChildren;
}

function Tile({ label, value, unit, track, line = 0, color = 'in', children }: TileProps) {
  return (
    <section class="panel tile" aria-label={label}>
      <div class="label">{label}</div>
      <div class="value">
        {value} {unit && <small>{unit}</small>}
      </div>
      <div class="sub">{children}</div>
      <Spark of={track} line={line} color={color} height={34} />
    </section>
  );
}

function Attention({ of }: { of: Finding }) {
  return (
    <li>
      <span class={of.urgent ? 'mark bad' : 'mark warn'} role="img" aria-label={of.urgent ? 'urgent' : 'to look at'} />
      <div>
        {(of.queue ?? of.exchange) !== undefined && (
          <b>
            <Name of={of.queue ?? of.exchange ?? ''} empty="(default)" />
          </b>
        )}
        <p>{visible(of.text)}</p>
        <p class="dim">{of.advice}</p>
      </div>
      {of.queue && of.vhost && (
        <a href={href('queues', of.vhost, of.queue)} aria-label={`open ${of.queue}`}>
          open
        </a>
      )}
      {of.exchange !== undefined && of.vhost && (
        <a href={tried(of.vhost, of.exchange, of.routing_key ?? '')} aria-label={`see where ${of.routing_key} goes`}>
          see
        </a>
      )}
    </li>
  );
}
