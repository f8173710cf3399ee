// Runs the `millrace log` commands through the API.

import { useEffect, useState } from 'preact/hooks';
import { Failure, pieces, reason, request } from './api';
import { selectDecoded } from './decoding';
import { parseAnswer, withBodyAsText } from './exact';
import { refreshEvent } from './live';
import { queryOf } from './route';
import type { Message } from './types';

/** LogRecord is a line of 'millrace log tail'. Its fields depend on the kind. */
export interface LogRecord {
  lsn: number;
  offset?: number; // in a stream, where messages may share a record
  time: string;
  kind: string;
  vhost?: string;
  queue?: string;
  reason?: string;
  subject?: string; // of the broker's own bookkeeping
  step?: string; // of a transaction
  transaction?: string;
  span?: number;
  exchange?: string;
  routing_key?: string;
  queues?: string[];
  properties?: Record<string, unknown>;
  size?: number;
  body?: string;
  body_base64?: string;
  decoded_from?: string; // set if the body is not the stored one
  body_note?: string;
  change?: Record<string, unknown>;
  group?: number; // in a search of several raft groups
}

/** linesOf yields the objects of a JSON lines response. It throws if the last line reports an error. */
export async function* linesOf<T extends object>(response: Response): AsyncGenerator<T> {
  for await (const line of pieces(response, '\n')) {
    const object = parseAnswer(withBodyAsText(line)) as T | { kind: 'error'; reason: string };
    if ('kind' in object && object.kind === 'error') throw new Error((object as { reason: string }).reason);
    // A key that is not UTF-8 comes as an object.
    if ('routing_key' in object && typeof object.routing_key === 'object')
      object.routing_key = JSON.stringify(object.routing_key);
    yield object as Awaited<T>;
  }
}

const withBodies = ['cat', 'tail', 'stat', 'queue'];

/** readLog runs a command and returns its lines. Empty values are left out. Bodies are decoded, unless the flag decode-as is empty. */
export async function readLog<T extends object>(
  command: string,
  flags: Record<string, string>,
  signal?: AbortSignal,
): Promise<T[]> {
  const decodes = withBodies.includes(command) && flags['decode-as'] !== '';
  const response = await request(
    'GET',
    `/api/log/${command}?${queryOf(decodes ? selectDecoded(flags) : flags)}`,
    signal ? { signal } : {},
  );
  const all: T[] = [];
  for await (const line of linesOf<T>(response)) all.push(line);
  return all;
}

interface Frame {
  out?: string; // base64
  warning?: { text: string };
  end?: string;
  reason?: string;
}

/** readOwn is readLog through the route of remote commands, which is open to every user and shows only what that user may read. */
export async function readOwn<T>(
  command: string,
  query: string,
  signal: AbortSignal,
): Promise<{ lines: T[]; warnings: string[] }> {
  let output = '';
  const warnings: string[] = [];
  const response = await request('GET', `/api/log-commands/${command}?${query}`, { signal });
  for await (const { out = '', warning, end, reason } of linesOf<Frame>(response)) {
    output += atob(out);
    if (warning) warnings.push(warning.text);
    if (reason) throw new Error(reason);
    if (!end) continue;
    const text = new TextDecoder().decode(Uint8Array.from(output, (byte) => byte.charCodeAt(0)));
    return { lines: text.split('\n').flatMap((line) => (line ? [parseAnswer(line) as T] : [])), warnings };
  }
  throw new Error('The answer was cut off.');
}

interface Answer<T> {
  body: T | undefined; // undefined while loading
  fault: string;
  faultKind?: string; // see Failure.kind
}

/** useAnswer calls ask whenever the question changes, unless it is empty, and drops the previous answer. A refresh retries a failure. */
export function useAnswer<T>(question: string, ask: (signal: AbortSignal) => Promise<T>): Answer<T> {
  const [answer, setAnswer] = useState<Answer<T> & { to: string }>();
  useEffect(() => {
    if (!question) return;
    const mine = new AbortController();
    const run = () =>
      ask(mine.signal).then(
        (body) => mine.signal.aborted || setAnswer({ to: question, body, fault: '' }),
        (failed) => {
          if (mine.signal.aborted) return;
          setAnswer({
            to: question,
            body: undefined,
            fault: reason(failed),
            faultKind: failed instanceof Failure ? failed.kind : '',
          });
          addEventListener(refreshEvent, run, { once: true, signal: mine.signal });
        },
      );
    void run();
    return () => mine.abort();
  }, [question]);
  return question && answer?.to === question ? answer : { body: undefined, fault: '' };
}

/** useLog runs a command whenever its flags change, unless they are undefined. */
export function useLog<T extends object>(command: string, flags: Record<string, string> | undefined): Answer<T[]> {
  return useAnswer(flags ? `${command} ${JSON.stringify(flags)}` : '', (signal) => readLog<T>(command, flags ?? {}, signal));
}

/** messageOf converts a publish record to the form in which the API returns a queue's messages. A decoded record is only for display. */
export function messageOf(record: LogRecord): Message {
  return {
    payload: record.body ?? record.body_base64 ?? '',
    payload_decoded: { from: record.decoded_from, text: record.decoded_from && record.body, note: record.body_note },
    payload_encoding: record.body_base64 === undefined ? 'string' : 'base64',
    payload_bytes: record.size ?? 0,
    exchange: record.exchange ?? '',
    routing_key: record.routing_key ?? '',
    redelivered: false,
    properties: record.properties ?? {},
  };
}

/** timeOf is a record's time of day, with milliseconds; the date too unless it is today. */
export function timeOf(text: string): string {
  const time = new Date(text);
  const day =
    time.toDateString() === new Date().toDateString()
      ? ''
      : `${time.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} `;
  return `${day}${time.toLocaleTimeString('en-GB')}.${`${time.getMilliseconds()}`.padStart(3, '0')}`;
}
