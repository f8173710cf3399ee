import { useState } from 'preact/hooks';
import { path, reason, send } from '../api';
import { count, dateTime, perSecond } from '../format';
import { refresh, useLive } from '../live';
import { type Parameter, parameterPath } from '../parts/bridge_fields';
import { Editor } from '../parts/editor';
import { notify } from '../parts/notice';
import { Chip, Head, None, Panel } from '../parts/panel';
import { openPlan } from '../parts/plan';
import { Action, Rows } from '../parts/rows';
import { ShovelDialog } from '../parts/shovel_dialog';
import { Name, visible } from '../parts/text';
import { UpstreamDialog } from '../parts/upstream_dialog';
import { listOf, maySetPolicies, useScope } from '../scope';
import type { Bridge, BridgeEnd } from '../types';

const moods = { running: 'ok', starting: '', unused: '', stalled: 'warn', paused: 'warn', down: 'bad' } as const;

export function Bridges() {
  const scope = useScope();
  const { body: bridges, failure, missing } = useLive<Bridge[]>(listOf('bridges', scope));
  const [creating, setCreating] = useState<Bridge['kind']>();
  const close = () => setCreating(undefined);
  return (
    <>
      <Head title="Bridges">
        {maySetPolicies(scope) && (
          <>
            <button type="button" class="btn" onClick={() => setCreating('upstream')}>
              New upstream
            </button>
            <button type="button" class="btn primary" onClick={() => setCreating('shovel')}>
              New shovel
            </button>
          </>
        )}
      </Head>
      {failure && <p class="fault">{failure.message}</p>}
      <BridgeList
        title="Shovels"
        missing={missing}
        of={bridges?.filter(({ kind }) => kind === 'shovel')}
        empty="No shovels. A shovel moves messages from a queue to a queue or exchange, on this broker or another."
      />
      <BridgeList
        title="Federation"
        missing={missing}
        of={bridges?.filter(({ kind }) => kind === 'upstream')}
        empty="No upstreams. A federated exchange or queue also gets messages from its counterpart on another broker."
      />
      {creating === 'shovel' && <ShovelDialog onClose={close} />}
      {creating === 'upstream' && <UpstreamDialog onClose={close} />}
    </>
  );
}

/** deletionOf includes the policies that were created with an upstream. */
const deletionOf = (bridge: Bridge) => ({
  method: 'DELETE',
  path: parameterPath(bridge) + (bridge.kind === 'upstream' ? '?policies=true' : ''),
});

async function restart({ vhost, kind, name }: Bridge) {
  try {
    await send('POST', `/api/bridges${path(vhost, kind, name)}/restart`);
    notify(`Restarted ${visible(name)}.`);
    refresh();
  } catch (failed) {
    notify({ text: `Restart failed: ${reason(failed)}.`, bad: true });
  }
}

function BridgeList({
  title,
  of,
  empty,
  missing,
}: {
  title: string;
  of: Bridge[] | undefined;
  empty: string;
  missing: number[] | undefined;
}) {
  const scope = useScope();
  const [editing, setEditing] = useState<Bridge>();
  const close = () => setEditing(undefined);
  const Form = editing?.kind === 'shovel' ? ShovelDialog : UpstreamDialog;
  const actions = (bridge: Bridge) => (
    <>
      {bridge.state !== 'unused' && bridge.state !== 'paused' && (
        <Action label={`Restart ${visible(bridge.name)}`} does={() => restart(bridge)}>
          Restart
        </Action>
      )}
      <Action label={`Edit ${visible(bridge.name)}`} does={() => setEditing(bridge)}>
        Edit
      </Action>
      <Action label={`Delete ${visible(bridge.name)}`} does={() => openPlan(deletionOf(bridge), 'Delete')} bad>
        Delete
      </Action>
    </>
  );
  return (
    <Panel title={title} note={!missing && of?.length}>
      {of?.length === 0 && <None missing={missing}>{empty}</None>}
      {!!of?.length && (
        <Rows
          stacks
          label={title}
          of={of}
          id={({ vhost, name, id }) => path(vhost, name, id ?? '')}
          columns={[
            {
              title: 'Name',
              class: 'several',
              wraps: true,
              cell: ({ name, vhost }) => (
                <>
                  <p class="name">
                    <Name of={name} />
                  </p>
                  {scope.hosts.length > 1 && !scope.vhost && <p class="dim">{visible(vhost)}</p>}
                </>
              ),
            },
            { title: 'From', wraps: true, cell: ({ from }) => <End of={from} /> },
            { title: 'To', wraps: true, cell: ({ to }) => <End of={to} /> },
            { title: 'State', wraps: true, cell: (bridge) => <State of={bridge} /> },
            { title: 'Rate/s', num: true, cell: (bridge) => perSecond(bridge.forwarded_details?.rate) },
            { title: 'Backlog', num: true, cell: ({ backlog }) => count(backlog) },
            { title: 'Actions', untitled: true, num: true, cell: (bridge) => maySetPolicies(scope) && actions(bridge) },
          ]}
        />
      )}
      {editing && (
        <Editor<Parameter>
          path={parameterPath(editing)}
          form={(stored) => <Form stored={stored} onClose={close} />}
          onClose={close}
        />
      )}
    </Panel>
  );
}

function End({ of }: { of: BridgeEnd }) {
  const parts = (['queue', 'exchange', 'key', 'address'] as const).filter((part) => of[part]);
  const what = parts.map((part) => `${part} ${of[part]}`).join(', ');
  return (
    <>
      <p>
        <Name of={what} empty="" />
      </p>
      <p class="dim">
        <Name of={of.uri ?? (what && 'this broker')} empty="" />
      </p>
    </>
  );
}

const State = ({ of }: { of: Bridge }) => (
  <>
    <p>
      <Chip kind={moods[of.state]} title={of.since ? `since ${dateTime(Date.parse(of.since))}` : ''}>
        {of.state}
      </Chip>
    </p>
    {of.cause && <p class="hint">{visible(of.cause)}</p>}
  </>
);
