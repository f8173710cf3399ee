// The routes that page through a queue's messages, and group them.

import { useState } from 'preact/hooks';
import { Failure, pieces, request } from './api';
import { decodeAs } from './decoding';
import { parseAnswer } from './exact';
import { count } from './format';
import { useAnswer } from './log';
import type { Message } from './types';

/** Choice is a filter of messages. */
export interface Choice {
  text?: string;
  selector?: string;
  cause?: string;
  source?: string;
  header?: string;
  value?: string;
  since?: number; // ms since 1970
  until?: number;
  records?: number[];
  offsets?: number[]; // choose among the messages of bundles
}

export interface Queued extends Message {
  kind: 'message';
  record: number;
  offset?: number;
  time: string;
  cause: string;
  source: string;
  ready: boolean;
}

export interface Group {
  cause: string;
  source: string;
  value: string;
  messages: number;
  first: string;
  last: string;
}

export interface Report {
  kind: 'progress' | 'end' | 'error';
  reason?: string;
  scanned: number;
  total: number;
  matched: number;
  up_to: number;
  next?: string;
  groups?: Group[];
  ungrouped?: number;
  gone?: number;
  warnings?: string[];
}

export const cutShort = 'The broker stopped answering before it was done.';

/** scan calls a route, and returns its last report with the messages. onReport gets every report. */
async function scan(to: string, asked: object, signal: AbortSignal, onReport: (report: Report) => void) {
  const messages: Queued[] = [];
  const response = await request('POST', to, { body: JSON.stringify({ ...asked, decode_as: decodeAs() }), signal });
  for await (const text of pieces(response, '\n')) {
    const line = parseAnswer(text) as Queued | Report;
    if (line.kind === 'message') {
      messages.push(line);
      continue;
    }
    onReport(line);
    if (line.kind === 'error') throw new Failure(500, line.reason ?? '');
    if (line.kind === 'end') return { ...line, messages };
  }
  throw new Error(cutShort);
}

/** useScan calls a route whenever the request or the version changes. */
export function useScan(to: string, asked: object, version = 0) {
  const [report, setReport] = useState<Report>();
  const answer = useAnswer(JSON.stringify([to, asked, version, decodeAs()]), (signal) => scan(to, asked, signal, setReport));
  const far = report?.kind === 'progress' ? ` ${count(report.scanned)} of ${count(report.total)} messages` : '';
  return { ...answer, progress: `Reading${far}…` };
}
