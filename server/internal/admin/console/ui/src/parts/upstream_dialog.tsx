import { useRef } from 'preact/hooks';
import { ifNew, path, reason } from '../api';
import { parseObject } from '../exact';
import { refresh } from '../live';
import { type Action, apply, type Plan, planOf } from '../plan';
import { type Fields, LoginFields, NameFields, OtherSettings, type Parameter, parameterPath, uriOf } from './bridge_fields';
import { Field } from './dialog';
import type { Stored } from './editor';
import { notify } from './notice';
import { PlanDialog } from './plan';
import { visible } from './text';

/** UpstreamDialog edits an upstream. If none is given, it creates one with its policies. */
export function UpstreamDialog({ stored, onClose }: { stored?: Stored<Parameter>; onClose: () => void }) {
  const of = stored?.body;
  const policies = useRef<Planned[]>([]);
  const action = async (fields: Fields) => {
    const { name = '', vhost = '/' } = of ?? fields;
    const uri = uriOf(fields, 'uri', of?.value.uri);
    const value = { ...parseObject(fields.settings, 'Other settings'), ...(uri && { uri }) };
    policies.current = await planPolicies(vhost, name, fields);
    return {
      method: 'PUT',
      path: parameterPath({ kind: 'upstream', vhost, name }),
      headers: stored?.headers ?? ifNew,
      body: { value },
    };
  };
  return (
    <PlanDialog
      title={of ? `Edit ${visible(of.name)}` : 'New upstream'}
      submit={of ? 'Save' : 'Create'}
      action={action}
      done={of ? 'Upstream saved.' : 'Upstream created.'}
      onDone={() => applyPolicies(policies.current)}
      onClose={onClose}
    >
      {!of && <NameFields />}
      <LoginFields name="uri" label="Upstream" stored={of?.value.uri} />
      {!of && (
        <div class="fields">
          <Field label="Federate exchanges" name="exchanges" mono hint="A regular expression for names." />
          <Field label="Federate queues" name="queues" mono hint="A regular expression for names." />
        </div>
      )}
      <p class="hint">
        {of
          ? 'Policies choose the exchanges and queues that it federates.'
          : 'Each expression becomes an additive policy: an exchange or queue keeps its other policy.'}
      </p>
      <OtherSettings of={of?.value} shown={['uri']} hint="max-hops, prefetch-count, expires, message-ttl" />
    </PlanDialog>
  );
}

type Planned = [Action, Plan];

const ignore = () => {};

/**
 * planPolicies plans the policies that turn an upstream on, so that a refusal comes before anything is created.
 * They displace no other policy, and have the same names as with 'millrace bridge add upstream'.
 */
async function planPolicies(vhost: string, upstream: string, patterns: Fields): Promise<Planned[]> {
  const all: Planned[] = [];
  for (const target of ['exchanges', 'queues']) {
    if (!patterns[target]) continue;
    const name = `federate-${upstream}-${target}`;
    const action = {
      method: 'PUT',
      path: `/api/policies${path(vhost, name)}`,
      headers: ifNew,
      body: { pattern: patterns[target], 'apply-to': target, definition: { 'federation-upstream': upstream, additive: true } },
    };
    try {
      all.push([action, await planOf(action, new AbortController().signal, ignore)]);
    } catch (failed) {
      throw new Error(`Policy "${visible(name)}" was refused: ${reason(failed)}`);
    }
  }
  return all;
}

async function applyPolicies(all: Planned[]) {
  for (const [action, plan] of all) {
    const fault = await apply(action, plan, false, ignore).then((outcome) => outcome.reason, reason);
    if (fault)
      notify({ text: visible(`The upstream was created, but this failed: ${plan.title}: ${fault}`), bad: true, stays: true });
  }
  refresh();
}
