import { useEffect, useState } from 'preact/hooks';
import { reason, send } from '../api';
import { count, counted, size } from '../format';
import type { ClusterStatus, Member } from '../types';
import { Chip, Panel } from './panel';
import { Rows } from './rows';
import { visible } from './text';

const askEvery = 2000; // ms

const isSingle = (status: ClusterStatus) => !status.cluster && status.role === 'leader';

/** useCluster polls the node that serves the page. The stream of other answers comes from the leader, and ends with it. */
function useCluster(): { status: ClusterStatus | undefined; fault: string } {
  const [status, setStatus] = useState<ClusterStatus>();
  const [fault, setFault] = useState('');
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let shown = true;
    const ask = async () => {
      try {
        if (!document.hidden) {
          const answer = await send<ClusterStatus>('GET', '/api/cluster');
          if (answer && isSingle(answer)) return;
          setStatus(answer);
          setFault('');
        }
      } catch (failed) {
        setFault(reason(failed));
      }
      if (shown) timer = setTimeout(ask, askEvery);
    };
    void ask();
    return () => {
      shown = false;
      clearTimeout(timer);
    };
  }, []);
  return { status, fault };
}

/** MayFail says how many nodes may still fail. The number is negative without a leader. */
export function MayFail({ nodes }: { nodes: number }) {
  if (nodes < 0) return <Chip kind="bad">no leader</Chip>;
  if (nodes === 0) return <Chip kind="bad">no node may fail</Chip>;
  return <Chip kind="ok">{counted(nodes, 'node')} may still fail</Chip>;
}

/** ClusterPanel lists the nodes of a cluster. It shows nothing on a single node. */
export function ClusterPanel() {
  const { status, fault } = useCluster();
  if (!status) return null;
  const hasLeader = status.leader !== '';
  return (
    <Panel title="Nodes" note={fault ? <Chip kind="warn">out of date</Chip> : <MayFail nodes={status.may_fail} />}>
      <Rows
        label="Nodes"
        of={status.members}
        id={({ name, id }) => `${name} ${id}`}
        columns={[
          { title: 'Name', class: 'name', cell: ({ name }) => visible(name) },
          { title: 'Role', cell: ({ role }) => role },
          { title: 'State', cell: (member) => <State of={member} hasLeader={hasLeader} /> },
          { title: 'Lag in records', num: true, cell: ({ up, lag }) => count(up && hasLeader ? lag : undefined) },
          { title: 'Disk free', num: true, cell: ({ up, disk_free }) => (up ? size(disk_free) : '–') },
          { title: 'Version', class: 'dim', cell: ({ version }) => visible(version) },
          { title: 'Settings that differ', class: 'dim', cell: ({ differs }) => visible(differs?.join(', ') ?? '') },
        ]}
      />
      <p class="text">
        As node {visible(status.node)} sees it, in term {count(status.term)}. {visible(fault || (status.waiting ?? ''))}
      </p>
    </Panel>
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
