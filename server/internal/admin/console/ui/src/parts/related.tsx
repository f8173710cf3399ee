import { traceIn } from '../reading';
import { searchFor } from '../route';
import type { Message } from '../types';

/** Related links a message to the timelines of its correlation id and its trace. */
export function Related({ of: { correlation_id: id, headers } }: { of: Message['properties'] }) {
  const parent = (headers as Record<string, unknown> | undefined)?.traceparent;
  const ids = {
    correlation: typeof id === 'string' && !id.startsWith('Not UTF-8, base64 is: ') ? id : '',
    trace: typeof parent === 'string' ? (traceIn(parent) ?? '') : '',
  };
  const links = Object.entries(ids).filter(([, q]) => q);
  return links.length === 0 ? null : (
    <p class="hint chips">
      {links.map(([as, q]) => (
        <a key={as} class="btn small" href={searchFor({ q, as })}>
          Timeline of this {as} id
        </a>
      ))}
    </p>
  );
}
