import { useState } from 'preact/hooks';
import { ifNew, path } from '../api';
import { useLive } from '../live';
import { Checkbox, Field, HostField } from '../parts/dialog';
import { Editor, type Stored } from '../parts/editor';
import { Chip, Head } from '../parts/panel';
import { openPlan, PlanDialog } from '../parts/plan';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import type { Permission, User } from '../types';

type OpenDialog = { kind: 'user'; user?: User } | { kind: 'permissions'; user: User; permission?: Permission };

const userPath = (name: string) => `/api/users${path(name)}`;
const permissionPath = (vhost: string, user: string) => `/api/permissions${path(vhost, user)}`;

export function Users() {
  const users = useLive<User[]>('/api/users').body;
  const permissions = useLive<Permission[]>('/api/permissions').body;
  const [dialog, open] = useState<OpenDialog>();
  const close = () => open(undefined);
  return (
    <>
      <Head title="Users">
        <button type="button" class="btn primary" onClick={() => open({ kind: 'user' })}>
          New user
        </button>
      </Head>
      <div class="panel">
        <Rows
          stacks
          label="Users"
          of={users ?? []}
          id={({ name }) => name}
          columns={[
            { title: 'Name', class: 'name', wraps: true, cell: ({ name }) => <Name of={name} /> },
            {
              title: 'Tags',
              wraps: true,
              cell: ({ tags }) => (
                <span class="chips">
                  {tags.map((tag) => (
                    <Chip key={tag}>{visible(tag)}</Chip>
                  ))}
                </span>
              ),
            },
            {
              title: 'Permissions',
              wraps: true,
              cell: (user) => (
                <Permissions
                  of={permissions?.filter((permission) => permission.user === user.name)}
                  onEdit={(permission) => open({ kind: 'permissions', user, permission })}
                />
              ),
            },
            {
              title: 'Actions',
              untitled: true,
              num: true,
              cell: (user) => (
                <>
                  <Action label={`Add permissions for ${user.name}`} does={() => open({ kind: 'permissions', user })}>
                    Add permissions
                  </Action>
                  <Action label={`Edit ${user.name}`} does={() => open({ kind: 'user', user })}>
                    Edit
                  </Action>
                  <Action
                    label={`Delete ${user.name}`}
                    does={() => openPlan({ method: 'DELETE', path: userPath(user.name) }, 'Delete')}
                    bad
                  >
                    Delete
                  </Action>
                </>
              ),
            },
          ]}
        />
      </div>
      {dialog && <Form of={dialog} onClose={close} />}
    </>
  );
}

function Form({ of, onClose }: { of: OpenDialog; onClose: () => void }) {
  if (of.kind === 'user') {
    const form = (stored?: Stored<User>) => <UserDialog stored={stored} onClose={onClose} />;
    return of.user ? <Editor path={userPath(of.user.name)} form={form} onClose={onClose} /> : form();
  }
  const user = of.user.name;
  const form = (stored?: Stored<Permission>) => <PermissionsDialog user={user} stored={stored} onClose={onClose} />;
  return of.permission ? <Editor path={permissionPath(of.permission.vhost, user)} form={form} onClose={onClose} /> : form();
}

function Permissions({ of, onEdit }: { of: Permission[] | undefined; onEdit: (permission: Permission) => void }) {
  if (of?.length === 0) return <span class="dim">no access</span>;
  return (
    <div class="permissions">
      {of?.map((one) => (
        <Action key={one.vhost} label={`Edit permissions of ${one.user} in ${one.vhost}`} does={() => onEdit(one)}>
          <Name of={one.vhost} />{' '}
          <span class="mono dim" title="configure, write, read">
            {[one.configure, one.write, one.read].map((pattern) => visible(pattern) || '–').join('  ')}
          </span>
        </Action>
      ))}
    </div>
  );
}

/** UserDialog edits a user, or creates one if none is given. */
function UserDialog({ stored, onClose }: { stored: Stored<User> | undefined; onClose: () => void }) {
  const user = stored?.body;
  const action = ({ name = '', password, tags }: Record<string, string>) => ({
    method: 'PUT',
    path: stored?.path ?? userPath(name),
    headers: stored?.headers ?? ifNew,
    body: { tags, password: password || undefined },
  });
  return (
    <PlanDialog
      title={user ? `Edit ${visible(user.name)}` : 'New user'}
      submit={user ? 'Save' : 'Create'}
      action={action}
      done={user ? 'User saved.' : 'User created. Add permissions to give it access to a virtual host.'}
      onClose={onClose}
    >
      {!user && <Field label="Name" name="name" required />}
      <Field
        label="Password"
        name="password"
        type="password"
        required={!user}
        {...(user ? { hint: 'Leave empty to keep the current password.' } : {})}
      />
      <Field
        label="Tags"
        name="tags"
        value={user?.tags.join(', ') ?? ''}
        hint="The console needs administrator, monitoring, policymaker or management. Applications need no tag."
      />
    </PlanDialog>
  );
}

/** PermissionsDialog edits a user's permissions in a virtual host, or adds them for another virtual host if none are given. */
function PermissionsDialog({
  user,
  stored,
  onClose,
}: {
  user: string;
  stored: Stored<Permission> | undefined;
  onClose: () => void;
}) {
  const of = stored?.body;
  const action = ({ vhost = '/', configure, write, read, revoke }: Record<string, string>) => ({
    path: stored?.path ?? permissionPath(vhost, user),
    headers: stored?.headers ?? ifNew,
    ...(revoke ? { method: 'DELETE' } : { method: 'PUT', body: { configure, write, read } }),
  });
  return (
    <PlanDialog
      title={visible(`Permissions of ${user}${of ? ` in ${of.vhost}` : ''}`)}
      submit="Save"
      action={action}
      done="Permissions saved."
      onClose={onClose}
    >
      {!of && <HostField />}
      <Field label="Configure" name="configure" value={of?.configure ?? '.*'} mono />
      <Field label="Write" name="write" value={of?.write ?? '.*'} mono />
      <Field
        label="Read"
        name="read"
        value={of?.read ?? '.*'}
        mono
        hint="Regular expressions for queue and exchange names. An empty one matches nothing."
      />
      {of && <Checkbox name="revoke">Remove all access to this virtual host</Checkbox>}
    </PlanDialog>
  );
}
