// The broker says what an action would do, and then does no more than that. The types are those of internal/api/plan.go.
import { ask, pieces, refusal, warningOf, warnings } from './api';
import { parseExactly } from './exact';

/** Action is a request to the API. */
export interface Action {
  method: string;
  path: string; // escaped, with its query
  body?: unknown; // a string is sent as it is, and anything else as JSON
  headers?: Record<string, string>; // such as If-Match
}

export interface Step {
  kind: 'loses' | 'sends' | 'sets' | 'skips';
  text: string;
  vhost?: string;
  messages?: number;
  side_effect?: boolean;
}

/** Plan says what an action would do. As a result, it says what the action has done. */
export interface Plan {
  title: string;
  vhosts?: string[];
  filters?: string[];
  steps: Step[];
  unlisted?: number;
  totals: { lost: number; sent: number; skipped: number };
  samples?: { record: number; queue?: string; routing_key: string; body: string }[];
  notes?: string[];
  undo: { reach?: 'full' | 'partial' | 'none'; text?: string; action?: Action };
  answer?: unknown;
  token?: string;
  incomplete?: boolean;
  rest?: Action;
}

/** Outcome is the last line of an answer. An apply that has changed nothing has a plan, and one that has ended early has an error. */
export interface Outcome {
  plan?: Plan;
  result?: Plan;
  error?: string;
  reason?: string;
}

type Tell = (progress: string) => void;

function start(prefix: string, { method, path, body, headers }: Action, init: RequestInit): Promise<Response> {
  return ask(method, prefix + path.slice('/api'.length), {
    ...init,
    headers: { ...headers, ...init.headers },
    ...(body !== undefined && { body: typeof body === 'string' ? body : JSON.stringify(body) }),
  });
}

async function outcomeOf(response: Response, tell: Tell): Promise<Outcome> {
  if (!response.ok && response.status !== 409) throw await refusal(response);
  for await (const text of pieces(response, '\n')) {
    const line = parseExactly(text) as Outcome & { progress?: string };
    if (line.plan || line.result) return line;
    if (line.error) throw new Error(line.reason ?? line.error);
    tell(line.progress ?? '');
  }
  throw new TypeError('the answer is cut short'); // as fetch reports a lost connection
}

/** planOf asks what an action would do. The broker's doubts about the input become a note. */
export async function planOf(action: Action, signal: AbortSignal, tell: Tell): Promise<Plan> {
  const response = await start('/api/plans', action, { signal });
  const { plan } = await outcomeOf(response, tell);
  if (!plan?.token) throw new Error('The broker has sent no plan');
  const warning = warningOf(response);
  return warning ? { ...plan, notes: [`Warning: ${warning}.`, ...(plan.notes ?? [])] } : plan;
}

const tokenOf = ({ token = '' }: Plan) => ({ 'X-Millrace-Plan': token });

/** apply performs an action as far as its plan says. With mayGrow, it may affect more messages, but no other objects. */
export async function apply(action: Action, plan: Plan, mayGrow: boolean, tell: Tell): Promise<Outcome> {
  try {
    const headers = { ...tokenOf(plan), 'X-Millrace-Allow-Growth': `${mayGrow}` };
    const response = await start('/api/plans/apply', action, { headers });
    const outcome = await outcomeOf(response, tell);
    const warning = warningOf(response);
    if (warning && outcome.result) warnings.show(warning);
    return outcome;
  } catch (fault) {
    if (!(fault instanceof TypeError)) throw fault;
    throw new Error('The connection to the broker was lost, so the result is unknown.');
  }
}

/** stop ends a running apply, which then returns its result. */
export async function stop({ method, path }: Action, plan: Plan): Promise<void> {
  const response = await start('/api/plans/stop', { method, path }, { headers: tokenOf(plan) });
  if (!response.ok && response.status !== 404) throw await refusal(response); // 404: it has just ended
}
