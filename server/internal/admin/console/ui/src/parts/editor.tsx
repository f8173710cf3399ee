// A form never overwrites what its user has not seen: the broker refuses it if the object has changed since the form opened.
import type { VNode } from 'preact';
import { request } from '../api';
import { parseAnswer } from '../exact';
import { useAnswer } from '../log';
import { Dialog } from './dialog';

/** Stored is an object as the broker had it when a form opened. */
export interface Stored<T> {
  body: T;
  path: string;
  headers: Record<string, string>; // hold a change to this version
}

interface Props<T> {
  path: string;
  form: (stored: Stored<T>) => VNode;
  onClose: () => void;
}

/** Editor reads an object once, and then shows its form. */
export function Editor<T>({ path, form, onClose }: Props<T>) {
  const { body: stored, fault } = useAnswer(path, async (signal): Promise<Stored<T>> => {
    const response = await request('GET', path, { signal });
    const version = response.headers.get('ETag');
    if (!version) throw new Error('The answer has no ETag, so a change could overwrite another one.');
    return { body: parseAnswer(await response.text()) as T, path, headers: { 'If-Match': version } };
  });
  if (stored) return form(stored);
  if (!fault) return null;
  return (
    <Dialog title="Cannot edit" onClose={onClose}>
      <p class="fault" role="alert">
        {fault}
      </p>
    </Dialog>
  );
}
