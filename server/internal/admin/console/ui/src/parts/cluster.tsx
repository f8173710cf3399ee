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

/** Health is the state of some raft groups. A leader that cannot commit matters more than the redundancy. */
function Health({ of }: { of: Pick<Group, 'members' | 'may_fail'>[] }) {
  if (of.some(({ members }) => members?.some(({ stalled }) => stalled))) return <Chip kind="bad">cannot commit</Chip>;
  return <MayFail nodes={Math.min(...of.map(({ may_fail }) => may_fail))} />;
}

/** causes explains the states of the other nodes and of the groups. The reporting node's own cause is status.waiting. */
function causes({ node, members, groups = [] }: ClusterStatus): string[] {
  const all = new Set<string>();
  for (const { name, unreachable, relay_fault } of members) {
    if (unreachable) all.add(`Node ${name} is running, but ${unreachable}.`);
    if (relay_fault && name !== node) all.add(`Node ${name} ${relay_fault}.`);
  }
  for (const { group, waiting } of groups) {
    if (waiting) all.add(`Group ${group}: ${waiting}.`);
  }
  return [...all];
}

/** ClusterPanel lists the nodes of a cluster. It shows nothing on a single node. */
export function ClusterPanel() {
  // The node that serves the page is polled, because the live stream comes from the leader and ends with it.
  const { body: status } = usePolled<ClusterStatus>('/api/cluster', (s) => (isSingle(s) ? undefined : pollInterval));
  if (!status || isSingle(status)) return null;
  const hasLeader = status.leader !== '';
  return (
    <Panel title="Nodes" note={<Health of={status.groups ?? [status]} />}>
      <Rows
        stacks
        label="Nodes"
        of={status.members}
        id={({ name, id }) => `${name} ${id}`}
        columns={[
          { title: 'Name', class: 'name', wraps: true, cell: ({ name }) => <Name of={name} /> },
          { title: 'Role', cell: ({ role }) => role },
          { title: 'State', cell: (member) => <State of={member} hasLeader={hasLeader} /> },
          { title: 'Lag (records)', num: true, cell: ({ up, lag }) => count(up && hasLeader ? lag : undefined) },
          { title: 'Free disk space', num: true, cell: ({ up, disk_free }) => (up ? size(disk_free) : '–') },
          { title: 'Version', class: 'dim', cell: ({ version }) => visible(version) },
          {
            title: 'Differing settings',
            class: 'dim',
            wraps: true,
            cell: ({ differs }) => visible(differs?.join(', ') ?? ''),
          },
        ]}
      />
      {status.groups && <Placement of={status.groups} />}
      {causes(status).map((cause) => (
        <p class="text" key={cause}>
          {visible(cause)}
        </p>
      ))}
      <p class="text">
        Reported by node {visible(status.node)}, term {count(status.term)}. {visible(status.waiting ?? '')}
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
        { title: 'Leader', wraps: true, cell: ({ leader }) => <Name of={leader} empty="–" /> },
        {
          title: 'Replicas',
          wraps: true,
          cell: ({ members }) =>
            members?.map((one) => (
              <p key={one.name}>
                <Name of={replica(one)} />
              </p>
            )),
        },
        { title: 'Virtual hosts', wraps: true, cell: ({ vhosts }) => visible(vhosts.join(', ')) },
        { title: 'State', cell: (group) => <Health of={[group]} /> },
      ]}
    />
  );
}

function State({ of, hasLeader }: { of: Member; hasLeader: boolean }) {
  if (of.role === 'joining') return <Chip kind="warn">not joined</Chip>;
  if (of.unreachable) return <Chip kind="bad">unreachable</Chip>;
  if (!of.up) return <Chip kind="bad">down</Chip>;
  if (of.stalled) return <Chip kind="bad">cannot commit</Chip>;
  if (of.relay_fault) return <Chip kind="bad">cannot relay</Chip>;
  if (of.disk_full) return <Chip kind="bad">disk full</Chip>;
  if (of.receiving) return <Chip kind="warn">receiving a copy</Chip>;
  if (hasLeader && !of.caught_up) return <Chip kind="warn">catching up</Chip>;
  return <Chip kind="ok">up</Chip>;
}
