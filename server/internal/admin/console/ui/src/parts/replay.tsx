import { useState } from 'preact/hooks';
import { path } from '../api';
import { MomentField } from './as_of';
import { Destination, destinationOf, HostChoice, numberOf, type Way } from './destination';
import { Field } from './dialog';
import { counting, PlanDialog } from './plan';

/** Source is where the messages come from: what a queue held at a moment, or what a search finds. */
type Source = { queue: string; at: string } | { select: Record<string, string> };

/** Ways adds back: to the source queue, skipping the messages that it still holds. */
type Ways = Way | 'back';

interface Props {
  hosts: string[]; // that the source covers
  group?: string; // selects a shard
  source: Source;
  way: Ways;
  onClose: () => void;
}

/** ReplayDialog publishes messages of the log again. */
export function ReplayDialog({ hosts, group = '', source, way: first, onClose }: Props) {
  const [from, setSource] = useState(source);
  const [way, setWay] = useState<Ways>(first);
  const queue = 'queue' in source ? source.queue : '';
  const replay = ({ vhost, ...fields }: Record<string, string>) => {
    const to = way === 'back' ? { to_queue: queue, missing: true } : destinationOf(way, fields);
    if (!vhost || !to) return undefined;
    const body = { ...from, ...to, rate: numberOf(fields.rate, 'rate') };
    return { method: 'POST', path: `/api/replay${path(vhost)}?${new URLSearchParams({ group, queue })}`, body };
  };
  const ways: [Ways, string][] = [
    ['to_queue', 'A queue'],
    ['to_exchange', 'An exchange'],
  ];
  if (queue) ways.unshift(['back', 'This queue, skipping messages that it still holds']);
  const verb = way === 'back' ? 'Restore' : 'Replay';
  return (
    <PlanDialog live title="Replay messages" action={replay} submit={counting(verb, 'sends')} onClose={onClose}>
      <HostChoice of={hosts} />
      {'queue' in from && (
        <div class="field">
          <MomentField label="Contents of the queue as of" value={from.at} onChange={(at) => setSource({ queue, at })} />
        </div>
      )}
      <Destination ways={ways} way={way} onWay={setWay} />
      <Field label="Messages per second" name="rate" type="number" hint="Leave empty for no limit." />
    </PlanDialog>
  );
}
