import { useState } from 'preact/hooks';
import { ifNew, path } from '../api';
import { counted } from '../format';
import { useLive } from '../live';
import { mayAdminister, useScope } from '../scope';
import type { VHost } from '../types';
import { Field } from './dialog';
import { Panel } from './panel';
import { openPlan, PlanDialog } from './plan';
import { Action, Rows } from './rows';
import { Name } from './text';

const pathOf = (name: string) => `/api/vhosts${path(name)}`;

/** VirtualHosts lists the virtual hosts. An administrator can create and delete them. */
export function VirtualHosts() {
  const scope = useScope();
  const may = mayAdminister(scope);
  const { body: hosts, missing } = useLive<VHost[]>('/api/vhosts?columns=name,description,messages,group,shards');
  const [creating, setCreating] = useState(false);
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
          ...(scope.groups > 1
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
                <Action label={`Delete ${name}`} does={() => openPlan({ method: 'DELETE', path: pathOf(name) }, 'Delete')} bad>
                  Delete
                </Action>
              ),
          },
        ]}
      />
      {creating && <NewVirtualHost onClose={() => setCreating(false)} />}
    </Panel>
  );
}

function NewVirtualHost({ onClose }: { onClose: () => void }) {
  const groups = Array.from({ length: useScope().groups }, (_, group) => `${group}`);
  const action = ({ name = '', description, group, shards }: Record<string, string>) => ({
    method: 'PUT',
    path: pathOf(name),
    headers: ifNew,
    body: { description, group: group ? Number(group) : undefined, shards: shards ? Number(shards) : undefined },
  });
  return (
    <PlanDialog
      title="New virtual host"
      submit="Create"
      action={action}
      done="Virtual host created. You have full permissions in it."
      onClose={onClose}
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
    </PlanDialog>
  );
}
