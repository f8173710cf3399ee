import { useState } from 'preact/hooks';
import { path, request, send } from '../api';
import { count, counted, duration, size } from '../format';
import { useLive } from '../live';
import { ClusterPanel } from '../parts/cluster';
import { DeleteDialog, Dialog, Field } from '../parts/dialog';
import { act } from '../parts/notice';
import { Chip, Facts, Head, Panel } from '../parts/panel';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { mayAdminister, useScope } from '../scope';
import type { Node, Overview, VHost } from '../types';

export function NodePage() {
  const { body: overview } = useLive<Overview>('/api/overview');
  const node = useLive<Node[]>('/api/nodes').body?.[0];
  return (
    <>
      <Head
        title={overview ? <Name of={overview.cluster_name} /> : 'Node'}
        chips={
          <>
            {node?.mem_alarm && <Chip kind="bad">memory is low</Chip>}
            {node?.disk_free_alarm && <Chip kind="bad">disk space is low</Chip>}
          </>
        }
      />
      <div class="grid">
        <ClusterPanel />
        {node && overview ? <Broker node={node} overview={overview} /> : <p class="empty">Loading …</p>}
      </div>
    </>
  );
}

/** Broker describes the single node, or the leader of a cluster. */
function Broker({ node, overview }: { node: Node; overview: Overview }) {
  const scope = useScope();
  return (
    <div class="grid two">
      <div class="grid">
        <Panel title="Process">
          <Facts
            of={[
              ['Leader', overview.millrace_cluster && visible(overview.millrace_cluster.leader)],
              ['Version', overview.product_version],
              ['Up for', duration(node.uptime / 1000)],
              ['Process id', node.os_pid],
              ['Processors', node.processors],
              ['Memory', `${size(node.mem_used)}, publishers are blocked from ${size(node.mem_limit)}`],
              ['Files', `${count(node.fd_used)} of ${count(node.fd_total)}`],
              ['Connections', count(node.sockets_used)],
              ['Channels', count(overview.object_totals.channels)],
            ]}
          />
        </Panel>
        <VirtualHosts />
      </div>
      <div class="grid">
        <Panel title="Disk">
          <Facts
            of={[
              ['Data folder', visible(node.db_dir)],
              ['Free', size(node.disk_free)],
              ['Publishers are blocked below', size(node.disk_free_limit)],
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

function VirtualHosts() {
  const may = mayAdminister(useScope());
  const { body: hosts } = useLive<VHost[]>('/api/vhosts?columns=name,description,messages');
  const [creating, create] = useState(false);
  const [doomed, remove] = useState('');
  return (
    <Panel
      title="Virtual hosts"
      note={
        may && (
          <button type="button" class="btn small" onClick={() => create(true)}>
            New virtual host
          </button>
        )
      }
    >
      <Rows
        bare
        label="Virtual hosts"
        of={hosts ?? []}
        id={({ name }) => name}
        columns={[
          { title: 'Name', class: 'name', cell: ({ name }) => <Name of={name} /> },
          { title: 'Description', class: 'dim', cell: ({ description }) => visible(description) },
          { title: 'Messages', num: true, cell: ({ messages }) => counted(messages, 'message') },
          {
            title: 'Actions',
            num: true,
            cell: ({ name }) =>
              may && (
                <Action label={`Delete ${name}`} does={() => remove(name)} bad>
                  delete
                </Action>
              ),
          },
        ]}
      />
      {creating && (
        <Dialog
          title="New virtual host"
          submit="Create"
          onClose={() => create(false)}
          act={async ({ name = '', description }) => {
            await send('PUT', `/api/vhosts${path(name)}`, { description });
            return 'The virtual host is there, and you may use it.';
          }}
        >
          <Field label="Name" name="name" required />
          <Field label="Description" name="description" />
        </Dialog>
      )}
      {doomed && (
        <DeleteDialog
          name={doomed}
          onClose={() => remove('')}
          remove={async ({ name }) => {
            if (name !== doomed) throw new Error('That is not its name.');
            await send('DELETE', `/api/vhosts${path(doomed)}`);
            return 'The virtual host has been deleted.';
          }}
        >
          <p>All its queues, exchanges, messages, policies and permissions will be gone.</p>
          <Field label="Its name, to be sure" name="name" required />
        </DeleteDialog>
      )}
    </Panel>
  );
}

/** Definitions are everything that is declared, as a file for this broker, another one, or RabbitMQ. */
function Definitions() {
  const load = (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    const [file] = input.files ?? [];
    input.value = '';
    if (!file) return;
    void act(async () => {
      await request('POST', '/api/definitions', { body: file });
      return 'All that the file has is there now.';
    });
  };
  return (
    <Panel title="Definitions">
      <p class="text">
        Users, permissions, policies, queues, exchanges and bindings in one file, as RabbitMQ writes and reads it.
      </p>
      <div class="actions">
        <a class="btn" href="./api/definitions" download="definitions.json">
          Export
        </a>
        <label class="btn">
          Import…
          <input class="hidden" type="file" accept=".json,application/json" onChange={load} />
        </label>
      </div>
    </Panel>
  );
}
