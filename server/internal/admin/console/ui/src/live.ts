// API responses that stay up to date. One event stream carries everything on the page, and is closed while the page is hidden.
import { useLayoutEffect, useReducer } from 'preact/hooks';
import { Failure, pieces, reason, request } from './api';
import { parseAnswer } from './exact';

interface Answer {
  readers: Set<() => void>;
  body?: unknown;
  failure?: Failure;
  missing?: number[] | undefined; // the raft groups that the body lacks
}

const answers = new Map<string, Answer>();
const maxCached = 200; // responses kept for a return to their page
const gathering = 30; // ms to collect a page's requests before the stream opens
const openTimeout = 15_000; // ms
const streamTimeout = 75_000; // ms; the broker ends a stream after a minute

let stream: AbortController | undefined;
let timer: ReturnType<typeof setTimeout> | undefined;
let wanted = '';

/** connection holds the state of the stream, and calls changed when that changes. */
export const connection = { fault: '', signedOut: false, changed: () => {} };

function report(fault: string, signedOut: boolean): void {
  if (connection.fault === fault && connection.signedOut === signedOut) return;
  if (connection.fault && !fault && !signedOut) dispatchEvent(new Event(refreshEvent));
  connection.fault = fault;
  connection.signedOut = signedOut;
  connection.changed();
}

/** refreshEvent is dispatched on the window by refresh, and at the end of an outage. */
export const refreshEvent = 'millrace-refresh';

/** refresh reloads all data at once, after a change or a login. */
export function refresh(): void {
  dispatchEvent(new Event(refreshEvent));
  wanted = '';
  schedule(0);
}

function schedule(after: number): void {
  clearTimeout(timer);
  timer = setTimeout(open, after);
}

async function open(): Promise<void> {
  const gets = [...answers].filter(([, answer]) => answer.readers.size > 0).map(([get]) => get);
  const asked = document.hidden ? '' : gets.map((get) => `get=${encodeURIComponent(get)}`).join('&');
  if (asked === wanted && stream) return;
  stream?.abort();
  stream = undefined;
  wanted = asked;
  if (!asked) return;
  const mine = new AbortController();
  stream = mine;
  let again = 0;
  // A frozen broker or a broken network causes no error.
  const silence = new AbortController();
  const giveUp = () => silence.abort(new Error('The broker does not answer'));
  let deadline = setTimeout(giveUp, openTimeout);
  try {
    const response = await request('GET', `/api/live?${asked}`, { signal: AbortSignal.any([mine.signal, silence.signal]) });
    clearTimeout(deadline);
    deadline = setTimeout(giveUp, streamTimeout);
    report('', false);
    for await (const event of pieces(response, '\n\n')) take(event.slice('data: '.length), gets);
  } catch (fault) {
    if (mine.signal.aborted) return;
    const signedOut = fault instanceof Failure && fault.status === 401;
    report(signedOut ? '' : reason(silence.signal.reason ?? fault), signedOut);
    if (signedOut) return;
    again = 2000;
  } finally {
    clearTimeout(deadline);
  }
  if (stream !== mine) return;
  stream = undefined;
  schedule(again);
}

function take(data: string, gets: string[]): void {
  const event = parseAnswer(data) as { get: number; status: number; body: unknown; missing_groups?: number[] };
  const answer = answers.get(gets[event.get] ?? '');
  if (!answer) return;
  answer.missing = event.missing_groups;
  if (event.status === 200) {
    answer.body = event.body;
    delete answer.failure;
  } else {
    if (event.status >= 500) delete answer.body;
    answer.failure = new Failure(event.status, String((event.body as { reason?: unknown } | null)?.reason ?? event.status));
  }
  for (const changed of answer.readers) changed();
}

function answerTo(get: string): Answer {
  let answer = answers.get(get);
  if (!answer) {
    answer = { readers: new Set() };
    answers.set(get, answer);
    for (const [old, { readers }] of answers) {
      if (answers.size <= maxCached) break;
      if (readers.size === 0 && old !== get) answers.delete(old);
    }
  }
  return answer;
}

/** Live is the latest response. Both fields are undefined until the first one arrives. */
export interface Live<T> {
  body: T | undefined;
  failure: Failure | undefined;
  missing?: number[] | undefined;
}

/** useAllLive keeps the responses to GET requests up to date. Empty addresses are skipped. */
export function useAllLive<T>(gets: string[]): Live<T>[] {
  const [, changed] = useReducer((n: number) => n + 1, 0);
  // An ordinary effect runs after the next paint, and would miss an answer before it. The addresses are compared by their text.
  useLayoutEffect(() => {
    const notify = () => changed(undefined);
    const mine = gets.filter(Boolean).map(answerTo);
    for (const answer of mine) answer.readers.add(notify);
    schedule(gathering);
    return () => {
      for (const answer of mine) answer.readers.delete(notify);
      schedule(gathering);
    };
  }, [gets.join('\n')]);
  return gets.map((get) => {
    const answer = answers.get(get);
    return { body: answer?.body as T | undefined, failure: answer?.failure, missing: answer?.missing };
  });
}

export function useLive<T>(get: string): Live<T> {
  return useAllLive<T>([get])[0] as Live<T>;
}

/** forget clears the cache, so that the next user does not see it. */
export function forget(): void {
  for (const answer of answers.values()) {
    delete answer.body;
    delete answer.failure;
  }
}

document.addEventListener('visibilitychange', () => schedule(0));
