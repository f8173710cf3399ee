import { useState } from 'preact/hooks';
import { create, path, request, send } from '../api';
import { count, counted, duration, size } from '../format';
import { useLive } from '../live';
import { ClusterPanel } from '../parts/cluster';
import { DeleteDialog, Dialog, Field } from '../parts/dialog';
import { importedPolicies, useLossCheck } from '../parts/losses';
import { Chip, Facts, Head, Panel } from '../parts/panel';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { mayAdminister, useScope } from '../scope';
import type { Node, Overview, VHost } from '../types';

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

function VirtualHosts() {
  const scope = useScope();
  const may = mayAdminister(scope);
  const groups = Array.from({ length: scope.groups }, (_, group) => `${group}`);
  const { body: hosts, missing } = useLive<VHost[]>('/api/vhosts?columns=name,description,messages,group,shards');
  const [creating, setCreating] = useState(false);
  const [deleting, setDeleting] = useState('');
  return (
    <Panel
      title="Virtual hosts"
      note={
        may && (
          <button type="button" class="btn small" onClick={() => setCreating(true)}>
            New virtual host
          </button>
        )
      }
    >
      <Rows
        bare
        stacks
        label="Virtual hosts"
        of={hosts ?? []}
        id={({ name }) => name}
        columns={[
          { title: 'Name', class: 'name', wraps: true, cell: ({ name }) => <Name of={name} /> },
          {
            title: 'Description',
            class: 'dim',
            wraps: true,
            cell: ({ description }) => <Name of={description} empty="" />,
          },
          ...(groups.length > 1
            ? [{ title: 'Group', cell: ({ group, shards }: VHost) => (shards ? counted(shards, 'shard') : `group ${group}`) }]
            : []),
          {
            title: 'Messages',
            num: true,
            cell: ({ messages, shards }) =>
              messages === undefined || (shards && missing) ? 'unknown' : counted(messages, 'message'),
          },
          {
            title: 'Actions',
            untitled: true,
            num: true,
            cell: ({ name }) =>
              may && (
                <Action label={`Delete ${name}`} does={() => setDeleting(name)} bad>
                  Delete
                </Action>
              ),
          },
        ]}
      />
      {creating && (
        <Dialog
          title="New virtual host"
          submit="Create"
          onClose={() => setCreating(false)}
          act={async ({ name = '', description, group, shards }) => {
            await create(`/api/vhosts${path(name)}`, `Virtual host "${name}"`, {
              description,
              group: group ? Number(group) : undefined,
              shards: shards ? Number(shards) : undefined,
            });
            return 'Virtual host created. You have full permissions in it.';
          }}
        >
          <Field label="Name" name="name" required />
          <Field label="Description" name="description" />
          {groups.length > 1 && (
            <Field label="Group" name="group" options={[['', 'The emptiest'], ...groups]} hint="It cannot be changed later." />
          )}
          {groups.length > 2 && (
            <Field
              label="Shards"
              name="shards"
              options={[['', 'None'], ...groups.slice(2)]}
              hint="Spreads super streams over this many groups, instead of one."
            />
          )}
        </Dialog>
      )}
      {deleting && (
        <DeleteDialog
          name={deleting}
          onClose={() => setDeleting('')}
          remove={async ({ name }) => {
            if (name !== deleting) throw new Error('The name does not match.');
            await send('DELETE', `/api/vhosts${path(deleting)}`);
            return 'Virtual host deleted.';
          }}
        >
          <p>This deletes all its queues, exchanges, messages, policies and permissions. The audit page offers an undo.</p>
          <Field label="Type its name to confirm" name="name" required />
        </DeleteDialog>
      )}
    </Panel>
  );
}

/** Definitions exports and imports the definitions file. */
function Definitions() {
  const [file, setFile] = useState<File>();
  const checkLosses = useLossCheck();
  const load = (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    setFile(input.files?.[0]);
    input.value = '';
  };
  return (
    <Panel title="Definitions">
      <p class="text">Users, permissions, policies, queues, exchanges and bindings in one file, in RabbitMQ's format.</p>
      <div class="actions">
        <a class="btn" href="./api/definitions" download="definitions.json">
          Export
        </a>
        <label class="btn">
          Import…
          <input class="hidden" type="file" accept=".json,application/json" onChange={load} />
        </label>
      </div>
      {file && (
        <Dialog
          title={`Import ${visible(file.name)}?`}
          submit="Import"
          onClose={() => setFile(undefined)}
          act={async () => {
            await checkLosses(...importedPolicies(await file.text()));
            await request('POST', '/api/definitions', { body: file });
            return 'Definitions imported.';
          }}
        >
          <p>Users, passwords, permissions and policies in the file overwrite those with the same names. Nothing is deleted.</p>
        </Dialog>
      )}
    </Panel>
  );
}
