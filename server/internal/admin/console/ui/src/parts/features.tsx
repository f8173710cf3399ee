// The chips that describe a queue or an exchange.
import { count } from '../format';
import type { Exchange, QueueRow } from '../types';
import { Chip } from './panel';
import { visible } from './text';

/** argumentLabels has abbreviations, RabbitMQ's where it has one, by queue argument without its prefix x-. */
const argumentLabels: Record<string, string> = {
  'message-ttl': 'TTL',
  expires: 'Exp',
  'max-length': 'Lim',
  'max-length-bytes': 'Lim B',
  'max-age': 'Age',
  overflow: 'Ovfl',
  'dead-letter-exchange': 'DLX',
  'dead-letter-routing-key': 'DLK',
  'delivery-limit': 'Dlv',
  'max-priority': 'Pri',
  'single-active-consumer': 'SAC',
  'retry-delays': 'Retry',
  'message-groups': 'Grp',
  'last-value-key': 'LV',
  'message-deduplication': 'Dedup',
  'deduplicate-ids': 'Dedup IDs',
};

const growingRate = 100 / 60; // messages per second

/** StateChip shows what is unusual about a queue. It is normal for a stream to grow and to have no consumer. */
export function StateChip({ of }: { of: QueueRow }) {
  if (of.state === 'paused') return <Chip>paused</Chip>;
  if (of.type === 'stream') return null;
  if (of.messages_parked > 0) return <Chip kind="warn">{count(of.messages_parked)} parked</Chip>;
  if (of.messages_details.rate >= growingRate) return <Chip kind="warn">growing</Chip>;
  return of.messages_ready > 0 && of.consumers === 0 ? <Chip kind="bad">no consumers</Chip> : null;
}

const PolicyChip = ({ name, operator }: { name: string | null | undefined; operator?: boolean }) =>
  name ? (
    <Chip kind="accent" title={`${operator ? 'Operator policy' : 'Policy'}: ${visible(name)}`}>
      <span dir="auto">
        {operator && 'op: '}
        {visible(name)}
      </span>
    </Chip>
  ) : null;

export function QueueFeatures({ of }: { of: QueueRow }) {
  const given: Record<string, unknown> = { 'x-message-groups': of.arguments['message-groups'], ...of.arguments };
  const present = Object.entries(argumentLabels).filter(([key]) => (given[`x-${key}`] ?? false) !== false);
  return (
    <span class="features">
      {of.durable && <Chip title="Durable">D</Chip>}
      {of.auto_delete && <Chip title="Auto-delete">AD</Chip>}
      {of.exclusive && <Chip title="Exclusive">Excl</Chip>}
      {present.map(([key, label]) => (
        <Chip key={key} title={visible(`x-${key}: ${given[`x-${key}`]}`)}>
          {label}
        </Chip>
      ))}
      <PolicyChip name={of.policy} />
      <PolicyChip name={of.operator_policy} operator />
    </span>
  );
}

export const ExchangeFeatures = ({ of }: { of: Exchange }) => (
  <span class="features">
    {of.durable && <Chip title="Durable">D</Chip>}
    {of.auto_delete && <Chip title="Auto-delete">AD</Chip>}
    {of.internal && <Chip title="Internal">I</Chip>}
    {'alternate-exchange' in of.arguments && <Chip title="alternate-exchange">AE</Chip>}
    <PolicyChip name={of.policy} />
  </span>
);
