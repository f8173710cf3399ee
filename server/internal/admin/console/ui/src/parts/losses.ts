import { useRef } from 'preact/hooks';
import { Failure, path, send } from '../api';
import { counted } from '../format';
import { visible } from './text';

/** PolicyChange is the address of a policy, and the body of its dry run. */
type PolicyChange = [string, object];

const shownLosses = 5;

async function warningsOf([address, change]: PolicyChange): Promise<string[]> {
  try {
    return ((await send<{ text: string }[]>('POST', `${address}/dry-run`, change)) ?? []).map(({ text }) => visible(text));
  } catch (error) {
    if (error instanceof Failure && error.status < 500) return []; // the change reports its own errors
    return [`The broker cannot say whether queues would lose messages: ${(error as Error).message}.`];
  }
}

/** useLossCheck returns a function that refuses some changes of policies once, if queues may lose messages by them. */
export function useLossCheck() {
  const refused = useRef('');
  return async (...changes: PolicyChange[]) => {
    const asked = JSON.stringify(changes);
    if (refused.current === asked) {
      refused.current = '';
      return;
    }
    const warnings: string[] = [];
    for (const change of changes) warnings.push(...(await warningsOf(change)));
    if (warnings.length === 0) return;
    refused.current = asked;
    const texts = warnings.slice(0, shownLosses);
    if (warnings.length > shownLosses) texts.push(`This affects ${counted(warnings.length, 'queue')} in all.`);
    throw new Error(`${texts.join(' ')} Nothing has changed yet. Submit again to go ahead.`);
  };
}

interface Named {
  name: string;
  vhost?: string;
  operator?: boolean;
}

/** importedPolicies returns one change for each virtual host of a definitions file. It returns none for a file that the import will refuse. */
export function importedPolicies(text: string): PolicyChange[] {
  const byHost = new Map<string, Named[]>();
  try {
    const file = JSON.parse(text) as { policies?: Named[]; parameters?: (Named & { component: string; value: object })[] };
    const ofOperators = (file.parameters ?? []).filter(({ component }) => component === 'operator_policy');
    for (const policy of [...(file.policies ?? []), ...ofOperators.map((one) => ({ ...one, ...one.value, operator: true }))]) {
      byHost.set(policy.vhost ?? '/', [...(byHost.get(policy.vhost ?? '/') ?? []), policy]);
    }
  } catch {
    return [];
  }
  return [...byHost].map(([vhost, [first, ...others]]) => [
    `/api/${first?.operator ? 'operator-policies' : 'policies'}${path(vhost, first?.name ?? '')}`,
    { ...first, with: others },
  ]);
}
