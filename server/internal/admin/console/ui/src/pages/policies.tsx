import { useState } from 'preact/hooks';
import { ifNew, path } from '../api';
import { exactNumber, parseObject } from '../exact';
import { useLive } from '../live';
import { Field, HostField } from '../parts/dialog';
import { Editor, type Stored } from '../parts/editor';
import { Head, None, Panel } from '../parts/panel';
import { openPlan, PlanDialog } from '../parts/plan';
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

const pathOf = (kind: Kind, { vhost, name }: Pick<Policy, 'vhost' | 'name'>) => `/api/${kind.list}${path(vhost, name)}`;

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
  const close = () => setEditing(undefined);
  const actions = (policy: Policy) => (
    <>
      <Action label={`Edit ${policy.name}`} does={() => setEditing(policy)}>
        Edit
      </Action>
      <Action
        label={`Delete ${policy.name}`}
        does={() => openPlan({ method: 'DELETE', path: pathOf(kind, policy) }, 'Delete')}
        bad
      >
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
      {editing && (
        <Editor<Policy>
          path={pathOf(kind, editing)}
          form={(stored) => <PolicyDialog kind={kind} stored={stored} onClose={close} />}
          onClose={close}
        />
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
function PolicyDialog({ kind, stored, onClose }: { kind: Kind; stored?: Stored<Policy>; onClose: () => void }) {
  const of = stored?.body;
  const action = ({ name = '', vhost = '/', pattern, target, priority = '', definition }: Record<string, string>) => ({
    method: 'PUT',
    path: stored?.path ?? pathOf(kind, { vhost, name }),
    headers: stored?.headers ?? ifNew,
    body: { pattern, 'apply-to': target, priority: exactNumber(priority), definition: parseObject(definition, 'Definition') },
  });
  return (
    <PlanDialog
      title={of ? `Edit ${visible(of.name)}` : `New ${kind.noun.toLowerCase()}`}
      submit={of ? 'Save' : 'Create'}
      action={action}
      done={`${kind.noun} ${of ? 'saved' : 'created'}.`}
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
    </PlanDialog>
  );
}
