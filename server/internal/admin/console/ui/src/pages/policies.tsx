import { useState } from 'preact/hooks';
import { create, path, send } from '../api';
import { exactNumber, parseObject } from '../exact';
import { useLive } from '../live';
import { DeleteDialog, Dialog, Field, HostField } from '../parts/dialog';
import { useLossCheck } from '../parts/losses';
import { Head, None, Panel } from '../parts/panel';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { listOf, mayAdminister, useScope } from '../scope';
import type { Policy } from '../types';

/** Kind describes how policies and operator policies differ. */
interface Kind {
  list: string; // in the API
  title: string;
  noun: string;
  targets: string[];
  explanation: string;
}

const queueTargets = ['queues', 'classic_queues', 'quorum_queues', 'streams'];

const regular: Kind = {
  list: 'policies',
  title: 'User policies',
  noun: 'Policy',
  targets: ['all', ...queueTargets, 'exchanges'],
  explanation: 'No policies. A policy sets limits, dead-lettering and more on all queues or exchanges that match a pattern.',
};

const operator: Kind = {
  list: 'operator-policies',
  title: 'Operator policies',
  noun: 'Operator policy',
  targets: queueTargets,
  explanation: 'No operator policies. An operator policy caps the limits that policies and queue arguments can set.',
};

export function Policies() {
  const isAdministrator = mayAdminister(useScope());
  const [creating, setCreating] = useState<Kind>();
  return (
    <>
      <Head title="Policies">
        {isAdministrator && (
          <button type="button" class="btn" onClick={() => setCreating(operator)}>
            New operator policy
          </button>
        )}
        <button type="button" class="btn primary" onClick={() => setCreating(regular)}>
          New policy
        </button>
      </Head>
      <PolicyList kind={regular} editable />
      <PolicyList kind={operator} editable={isAdministrator} />
      {creating && <PolicyDialog kind={creating} onClose={() => setCreating(undefined)} />}
    </>
  );
}

function PolicyList({ kind, editable }: { kind: Kind; editable: boolean }) {
  const { body: policies, failure, missing } = useLive<Policy[]>(listOf(kind.list, useScope()));
  const [editing, setEditing] = useState<Policy>();
  const [deleting, setDeleting] = useState<Policy>();
  const checkLosses = useLossCheck();
  const actions = (policy: Policy) => (
    <>
      <Action label={`Edit ${policy.name}`} does={() => setEditing(policy)}>
        Edit
      </Action>
      <Action label={`Delete ${policy.name}`} does={() => setDeleting(policy)} bad>
        Delete
      </Action>
    </>
  );
  return (
    <Panel title={kind.title} note={!missing && policies?.length}>
      {failure && <p class="fault">{failure.message}</p>}
      {policies?.length === 0 && <None missing={missing}>{kind.explanation}</None>}
      {!!policies?.length && (
        <Rows
          stacks
          label={kind.title}
          of={policies}
          id={({ vhost, name }) => path(vhost, name)}
          columns={[
            { title: 'Name', class: 'name', wraps: true, cell: ({ name }) => <Name of={name} /> },
            { title: 'Virtual host', wraps: true, cell: ({ vhost }) => <Name of={vhost} /> },
            { title: 'Pattern', wraps: true, cell: ({ pattern }) => <Name of={pattern} mono /> },
            { title: 'Apply to', cell: (policy) => policy['apply-to'] },
            { title: 'Definition', class: 'mono', wraps: true, cell: (policy) => <Definition of={policy} /> },
            { title: 'Priority', num: true, cell: ({ priority }) => `${priority}` },
            { title: 'Actions', untitled: true, num: true, cell: (policy) => editable && actions(policy) },
          ]}
        />
      )}
      {editing && <PolicyDialog kind={kind} of={editing} onClose={() => setEditing(undefined)} />}
      {deleting && (
        <DeleteDialog
          name={deleting.name}
          onClose={() => setDeleting(undefined)}
          remove={async () => {
            const address = `/api/${kind.list}${path(deleting.vhost, deleting.name)}`;
            await checkLosses([address, { delete: true }]);
            await send('DELETE', address);
            return `${kind.noun} deleted.`;
          }}
        >
          <p>Its settings stop applying immediately.</p>
        </DeleteDialog>
      )}
    </Panel>
  );
}

const Definition = ({ of }: { of: Policy }) => (
  <>
    {Object.entries(of.definition).map(([key, value]) => (
      <p key={key}>{visible(`${key}: ${JSON.stringify(value)}`)}</p>
    ))}
  </>
);

/** PolicyDialog edits a policy, or creates one if none is given. */
function PolicyDialog({ kind, of, onClose }: { kind: Kind; of?: Policy; onClose: () => void }) {
  const checkLosses = useLossCheck();
  const save = async ({ name = '', vhost = '/', pattern, target, priority = '', definition }: Record<string, string>) => {
    const address = `/api/${kind.list}${path(of?.vhost ?? vhost, of?.name ?? name)}`;
    const policy = {
      pattern,
      'apply-to': target,
      priority: exactNumber(priority),
      definition: parseObject(definition, 'Definition'),
    };
    await checkLosses([address, policy]);
    await (of ? send('PUT', address, policy) : create(address, `${kind.noun} "${name}"`, policy));
    return `${kind.noun} ${of ? 'saved' : 'created'}.`;
  };
  return (
    <Dialog
      title={of ? `Edit ${visible(of.name)}` : `New ${kind.noun.toLowerCase()}`}
      submit={of ? 'Save' : 'Create'}
      act={save}
      onClose={onClose}
    >
      {!of && (
        <div class="fields">
          <Field label="Name" name="name" required />
          <HostField />
        </div>
      )}
      <Field
        label="Pattern"
        name="pattern"
        value={of?.pattern ?? ''}
        required={!of}
        mono
        hint="A regular expression for names, for example ^billing\."
      />
      <div class="fields">
        <Field label="Apply to" name="target" value={of?.['apply-to'] ?? 'queues'} options={kind.targets} />
        <Field
          label="Priority"
          name="priority"
          type="number"
          value={`${of?.priority ?? 0}`}
          hint="If several match, the highest wins."
        />
      </div>
      <Field
        label="Definition"
        name="definition"
        rows={5}
        mono
        required
        hint="Common keys: message-ttl, max-length, overflow, dead-letter-exchange, retry-delays, message-groups, last-value-key, deduplicate-ids. For streams: max-age, max-length-bytes, local-bytes."
        value={JSON.stringify(of?.definition ?? { 'max-length': 100_000 }, null, 2)}
      />
    </Dialog>
  );
}
