import { useState } from 'preact/hooks';
import { create, path, send } from '../api';
import { useLive } from '../live';
import { Checkbox, DeleteDialog, Dialog, Field, HostField } from '../parts/dialog';
import { Chip, Head } from '../parts/panel';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import type { Permission, User } from '../types';

type OpenDialog =
  { kind: 'user'; user?: User } | { kind: 'permissions'; user: User; permission?: Permission } | { kind: 'delete'; user: User };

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
                  <Action label={`Delete ${user.name}`} does={() => open({ kind: 'delete', user })} bad>
                    Delete
                  </Action>
                </>
              ),
            },
          ]}
        />
      </div>
      {dialog?.kind === 'user' && <UserDialog user={dialog.user} onClose={close} />}
      {dialog?.kind === 'permissions' && <PermissionsDialog user={dialog.user.name} of={dialog.permission} onClose={close} />}
      {dialog?.kind === 'delete' && (
        <DeleteDialog
          name={dialog.user.name}
          onClose={close}
          remove={async () => {
            await send('DELETE', `/api/users${path(dialog.user.name)}`);
            return 'User deleted.';
          }}
        >
          <p>The user's open connections will be closed.</p>
        </DeleteDialog>
      )}
    </>
  );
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
function UserDialog({ user, onClose }: { user: User | undefined; onClose: () => void }) {
  const save = async ({ name = '', password, tags }: Record<string, string>) => {
    if (!user) {
      await create(`/api/users${path(name)}`, `User "${name}"`, { password, tags });
      return 'User created. Add permissions to give it access to a virtual host.';
    }
    const address = `/api/users${path(user.name)}`;
    const old = await send<{ password_hash: string; hashing_algorithm: string }>('GET', address);
    const secret = password ? { password } : { password_hash: old?.password_hash, hashing_algorithm: old?.hashing_algorithm };
    await send('PUT', address, { ...secret, tags });
    return 'User saved.';
  };
  return (
    <Dialog
      title={user ? `Edit ${visible(user.name)}` : 'New user'}
      submit={user ? 'Save' : 'Create'}
      act={save}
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
    </Dialog>
  );
}

/** PermissionsDialog edits a user's permissions in a virtual host, or adds them for another virtual host if none are given. */
function PermissionsDialog({ user, of, onClose }: { user: string; of: Permission | undefined; onClose: () => void }) {
  const save = async ({ vhost = '/', configure, write, read, revoke }: Record<string, string>) => {
    const address = `/api/permissions${path(of?.vhost ?? vhost, user)}`;
    if (revoke) {
      await send('DELETE', address);
      return 'Permissions removed.';
    }
    const patterns = { configure, write, read };
    await (of ? send('PUT', address, patterns) : create(address, `A permission for "${user}" in "${vhost}"`, patterns));
    return 'Permissions saved.';
  };
  return (
    <Dialog title={visible(`Permissions of ${user}${of ? ` in ${of.vhost}` : ''}`)} submit="Save" act={save} onClose={onClose}>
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
    </Dialog>
  );
}
