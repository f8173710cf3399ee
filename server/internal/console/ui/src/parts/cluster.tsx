import { count, counted, size } from '../format';
import { usePolled } from '../poll';
import type { ClusterStatus, Group, Member } from '../types';
import { Chip, Panel } from './panel';
import { Rows } from './rows';
import { Name, visible } from './text';

const pollInterval = 2000; // ms

const isSingle = (status: ClusterStatus) => !status.cluster && status.role === 'leader';

/** MayFail shows how many more node failures the cluster tolerates. The number is negative without a leader. */
export function MayFail({ nodes }: { nodes: number }) {
  if (nodes < 0) return <Chip kind="bad">no leader</Chip>;
  if (nodes === 0) return <Chip kind="bad">cannot lose a node</Chip>;
  return <Chip kind="ok">can lose {counted(nodes, 'node')}</Chip>;
}

/** ClusterPanel lists the nodes of a cluster. It shows nothing on a single node. */
export function ClusterPanel() {
  // The node that serves the page is polled, because the live stream comes from the leader and ends with it.
  const { body: status, failure } = usePolled<ClusterStatus>('/api/cluster', (s) => (isSingle(s) ? undefined : pollInterval));
  if (!status || isSingle(status)) return null;
  const fault = failure?.message;
  const hasLeader = status.leader !== '';
  return (
    <Panel title="Nodes" note={fault ? <Chip kind="warn">out of date</Chip> : <MayFail nodes={status.may_fail} />}>
      <Rows
        stacks
        label="Nodes"
        of={status.members}
        id={({ name, id }) => `${name} ${id}`}
        columns={[
          { title: 'Name', class: 'name', clip: true, cell: ({ name }) => <Name of={name} /> },
          { title: 'Role', cell: ({ role }) => role },
          { title: 'State', cell: (member) => <State of={member} hasLeader={hasLeader} /> },
          { title: 'Lag (records)', num: true, cell: ({ up, lag }) => count(up && hasLeader ? lag : undefined) },
          { title: 'Free disk space', num: true, cell: ({ up, disk_free }) => (up ? size(disk_free) : '–') },
          { title: 'Version', class: 'dim', cell: ({ version }) => visible(version) },
          {
            title: 'Differing settings',
            class: 'dim several',
            clip: true,
            cell: ({ differs }) => visible(differs?.join(', ') ?? ''),
          },
        ]}
      />
      {status.groups && <Placement of={status.groups} />}
      <p class="text">
        Reported by node {visible(status.node)}, term {count(status.term)}. {visible(fault || (status.waiting ?? ''))}
      </p>
    </Panel>
  );
}

/** Placement lists the raft groups. */
function Placement({ of }: { of: Group[] }) {
  const replica = ({ name, up, role }: Member) => (up && role !== 'learner' ? name : `${name} (${up ? role : 'down'})`);
  return (
    <Rows
      stacks
      label="Groups"
      of={of}
      id={({ group }) => group}
      columns={[
        { title: 'Group', class: 'name', cell: ({ group }) => `Group ${group}` },
        { title: 'Leader', cell: ({ leader }) => visible(leader) || '–' },
        { title: 'Replicas', cell: ({ members }) => visible((members ?? []).map(replica).join(', ')) },
        { title: 'Virtual hosts', class: 'several', clip: true, cell: ({ vhosts }) => visible(vhosts.join(', ')) },
        { title: 'State', cell: ({ may_fail }) => <MayFail nodes={may_fail} /> },
      ]}
    />
  );
}

function State({ of, hasLeader }: { of: Member; hasLeader: boolean }) {
  if (of.role === 'joining') return <Chip kind="warn">not joined</Chip>;
  if (!of.up) return <Chip kind="bad">down</Chip>;
  if (of.disk_full) return <Chip kind="bad">disk full</Chip>;
  if (of.receiving) return <Chip kind="warn">receiving a copy</Chip>;
  if (hasLeader && !of.caught_up) return <Chip kind="warn">catching up</Chip>;
  return <Chip kind="ok">up</Chip>;
}
