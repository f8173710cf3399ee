// Requests to the management API. The browser sends the session's cookie, which no script can read.
import { parseAnswer } from './exact';

/** Failure is a refused request, with the broker's reason. */
export class Failure extends Error {
  constructor(
    readonly status: number,
    reason: string,
    readonly kind = '', // the answer's field error
  ) {
    super(reason);
  }
}

const headers = { 'X-Requested-With': 'console' }; // suppresses the browser's own password prompt

/** path escapes and joins path segments. */
export function path(...parts: string[]): string {
  return parts.map((part) => `/${encodeURIComponent(part)}`).join('');
}

export async function refusal(response: Response): Promise<Failure> {
  const text = await response.text();
  try {
    const { reason, error } = JSON.parse(text) as { reason?: unknown; error?: string };
    return new Failure(response.status, typeof reason === 'string' ? reason : JSON.stringify(reason ?? error), error);
  } catch {
    return new Failure(response.status, text || `${response.status} ${response.statusText}`);
  }
}

/** warnings.show gets the broker's warnings about successful requests, such as changes that a definitions file will undo. */
export const warnings = { show: (_text: string) => {} };

/** fromHeader decodes UTF-8, which fetch returns as one character per byte. */
const fromHeader = (value: string) => new TextDecoder().decode(Uint8Array.from(value, (byte) => byte.charCodeAt(0)));

export const warningOf = (response: Response): string => fromHeader(response.headers.get('X-Millrace-Warning') ?? '');

/** ask returns any answer. URLs are relative, because the console may be served below a path prefix. */
export const ask = (method: string, to: string, init: RequestInit): Promise<Response> =>
  fetch(`.${to}`, { method, cache: 'no-store', ...init, headers: { ...headers, ...init.headers } });

/** request throws a Failure unless the status is 2xx. */
export async function request(method: string, to: string, init: RequestInit = {}): Promise<Response> {
  const response = await ask(method, to, init);
  if (!response.ok) throw await refusal(response);
  const warning = warningOf(response);
  if (warning) warnings.show(warning);
  return response;
}

/** ifNew has the headers of a PUT that must not overwrite. */
export const ifNew = { 'If-None-Match': '*' };

/** send makes one request, with JSON in both directions. */
export async function send<T = unknown>(
  method: string,
  to: string,
  body?: unknown,
  headers: Record<string, string> = {},
): Promise<T | undefined> {
  const response = await request(method, to, { headers, ...(body !== undefined && { body: JSON.stringify(body) }) });
  const text = await response.text();
  return text ? (parseAnswer(text) as T) : undefined;
}

/** pieces yields the lines or events of a response as they arrive. */
export async function* pieces(response: Response, separator: string): AsyncGenerator<string> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  while (reader) {
    const { done, value } = await reader.read();
    if (done) break;
    const whole = (text + value).split(separator);
    text = whole.pop() ?? '';
    yield* whole;
  }
  if (text) yield text;
}

export async function logIn(username: string, password: string): Promise<void> {
  await request('POST', '/api/session', { body: new URLSearchParams({ username, password }) });
}

export async function logOut(): Promise<void> {
  await request('DELETE', '/api/session');
}

/** reason returns the text to show for an error. fetch throws a TypeError if it gets no response. */
export function reason(fault: unknown): string {
  if (fault instanceof TypeError) return 'Cannot reach the broker';
  return fault instanceof Error ? fault.message : String(fault);
}
