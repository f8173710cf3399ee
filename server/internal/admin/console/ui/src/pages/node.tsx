import { count, duration, size } from '../format';
import { useLive } from '../live';
import { ClusterPanel } from '../parts/cluster';
import { Definitions } from '../parts/definitions';
import { Chip, Facts, Head, Panel } from '../parts/panel';
import { Name, visible } from '../parts/text';
import { VirtualHosts } from '../parts/virtual_hosts';
import { mayAdminister, useScope } from '../scope';
import type { Node, Overview } from '../types';

export function NodePage() {
  const { body: overview, missing } = useLive<Overview>('/api/overview');
  const node = useLive<Node[]>('/api/nodes').body?.[0];
  return (
    <>
      <Head
        title={overview ? <Name of={overview.cluster_name} /> : 'Node'}
        chips={
          <>
            {node?.mem_alarm && <Chip kind="bad">memory alarm</Chip>}
            {node?.disk_free_alarm && <Chip kind="bad">disk alarm</Chip>}
          </>
        }
      />
      <div class="grid">
        <ClusterPanel />
        {node && overview ? <Broker node={node} overview={overview} partial={!!missing} /> : <p class="empty">Loading…</p>}
      </div>
    </>
  );
}

/** Broker describes the single node, or the leader of a cluster. */
function Broker({ node, overview, partial }: { node: Node; overview: Overview; partial: boolean }) {
  const scope = useScope();
  return (
    <div class="grid two">
      <div class="grid">
        <Panel title="Process">
          <Facts
            of={[
              ['Leader', overview.millrace_cluster && visible(overview.millrace_cluster.leader)],
              ['Version', overview.product_version],
              ['Uptime', duration(node.uptime / 1000)],
              ['Process ID', node.os_pid],
              ['CPUs', node.processors],
              ['Memory', `${size(node.mem_used)} used; limit ${size(node.mem_limit)}`],
              ['File descriptors', `${count(node.fd_used)} of ${count(node.fd_total)}`],
              ['Connections', count(node.sockets_used)],
              ['Channels', partial ? 'unknown' : count(overview.object_totals.channels)],
            ]}
          />
        </Panel>
        <VirtualHosts />
      </div>
      <div class="grid">
        <Panel title="Disk">
          <Facts
            of={[
              ['Data directory', visible(node.db_dir)],
              ['Free space', size(node.disk_free)],
              ['Alarm below', size(node.disk_free_limit)],
              ['Full in', node.millrace_disk_full_in_seconds && duration(node.millrace_disk_full_in_seconds)],
            ]}
          />
        </Panel>
        <Panel title="Listeners">
          <Facts of={(overview.listeners ?? []).map((l): [string, string] => [l.protocol, `${l.ip_address}:${l.port}`])} />
        </Panel>
        {mayAdminister(scope) && <Definitions />}
      </div>
    </div>
  );
}
