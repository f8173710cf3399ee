import { useRef, useState } from 'preact/hooks';
import { path, send } from '../api';
import { counted, size } from '../format';
import { timeOf, useAnswer } from '../log';
import { go, href, setQuery, useRoute } from '../route';
import { mayAdminister, useScope } from '../scope';
import { Checkbox, Dialog } from './dialog';
import { type Gap, GapWarning, gapText } from './gap';
import type { Notice } from './notice';
import { visible } from './text';

/** SideEffects is what a restore does to other messages. */
export interface SideEffects {
  queued_replaced?: number;
  queued_dropped?: number;
  dead_letter_exchanges?: string[];
}

export const sideEffects = ({ queued_replaced, queued_dropped, dead_letter_exchanges = [] }: SideEffects) => [
  queued_replaced && `Restored last values will replace ${counted(queued_replaced, 'queued message')}.`,
  queued_dropped && `Length limits will drop ${counted(queued_dropped, 'queued message')}.`,
  ...dead_letter_exchanges.map(
    (name) => `Dead letters will go to ${name ? `exchange ${visible(name)}` : 'the default exchange'}.`,
  ),
];

/** Misses counts the messages that queues have missed since their bindings were deleted. */
interface Misses {
  missed?: Record<string, number>;
  missed_by_streams?: Record<string, number>;
  dead_letters_dropped_by?: string[];
  history_gap?: Gap;
}

const misses = ({ missed = {}, missed_by_streams = {}, dead_letters_dropped_by = [], history_gap }: Misses) => [
  ...Object.entries(missed).map(
    ([queue, n]) => `${visible(queue)} has missed ${counted(n, 'message')}. The next step offers them.`,
  ),
  ...Object.entries(missed_by_streams).map(
    ([stream, n]) => `Stream ${visible(stream)} has missed ${counted(n, 'message')}. A replay can send them.`,
  ),
  ...dead_letters_dropped_by.map((queue) => `Dead letters of ${visible(queue)} were dropped meanwhile. Undo that on its page.`),
  history_gap && `Missed messages: ${gapText(history_gap)}`,
];

/** Forecast counts the messages of a restore that the queue's rules would remove at once. */
interface Forecast extends SideEffects {
  messages_expired: number;
  messages_over_limit: number;
  messages_replaced: number;
}

/** Missing counts the messages that an undo cannot find. */
export interface Missing {
  messages_missing: number;
  cold_missing?: number; // of those
  cold_unchecked?: string;
}

/** missing says which messages an undo cannot find. With atLeast, the log may lack more than it can count. */
export const missing = ({ messages_missing, cold_missing = 0, cold_unchecked }: Missing, atLeast = false) => [
  (messages_missing > cold_missing || (atLeast && !cold_missing && !cold_unchecked)) &&
    `No longer in the log: ${atLeast ? 'at least ' : ''}${counted(messages_missing - cold_missing, 'message')}.`,
  cold_missing && `No longer in the log or the backup target: ${counted(cold_missing, 'cold message')}.`,
  cold_unchecked && `Cold messages may be missing, because the backup target cannot be checked: ${visible(cold_unchecked)}.`,
];

/** SkippedBindings counts the bindings that an undo does not restore. */
export interface SkippedBindings {
  bindings_left_out?: number;
  bindings_withheld?: number;
}

export const skippedBindings = ({ bindings_left_out, bindings_withheld }: SkippedBindings) => [
  bindings_left_out && `Skipped because one end was deleted: ${counted(bindings_left_out, 'binding')}.`,
  bindings_withheld && `Skipped because another user has declared one end again: ${counted(bindings_withheld, 'binding')}.`,
];

/** undoNotice reports an undo. It is a success only if nothing was left out. */
export function undoNotice(restored: string, leftOut: unknown[]): Notice {
  const texts = leftOut.filter((text) => typeof text === 'string');
  return texts.length > 0 ? { text: ['Partial undo.', restored, ...texts].join(' '), bad: true } : { text: restored };
}

/** Undone describes the effects of an undo. */
interface Undone extends Forecast, Misses, Missing {
  kind: keyof typeof losses;
  record: number;
  time: string;
  messages: number;
  bytes: number;
  partial: boolean;
  expired_left_out: number;
  declares_queue: boolean;
  bindings: number;
  bindings_left_out: number;
  bindings_withheld: number;
  repeats_left_out: number;
  dead_letters: number;
  dead_letters_left_out: number;
  dead_letters_by_queue?: Record<string, number>;
  messages_finished?: number;
  finished_left_out?: number;
  up_to?: number;
  partitions?: number;
  // Only the undo of a seek has these.
  messages_removed?: number;
  unacked_left_out?: number;
  consumed_left_out?: number;
}

const losses = {
  purge: 'The purge',
  delete: 'The deletion',
  reject: 'The rejections',
  seek: 'The seek',
  cancel: 'The cancellation',
  discard: 'The discard',
  move: 'The move or retry',
  expire: 'The TTL',
  drop: 'The length limit',
  limit: 'The policy',
  'dead-letter': 'Dropping dead letters',
  replace: 'Newer last values',
};

/** lastLoss stands for a loss of any kind. */
export const lastLoss = 'last';

/** useDryRun returns the effects that a request would have. */
export function useDryRun<T>(address: string, asked: object) {
  const { body, fault } = useAnswer(JSON.stringify([address, asked]), () =>
    send<T>('POST', address, { ...asked, dry_run: true }),
  );
  const pending = fault ? <p class="fault">{fault}</p> : <p class="dim">Reading the log…</p>;
  return { plan: body, fault, pending };
}

/** Force offers the CLI's --force. Dialogs show it only if it would change the result. */
const Force = ({ onChange }: { onChange: (force: boolean) => void }) => (
  <Checkbox name="force" onChange={onChange}>
    Force: match queues and exchanges by name, even if another user has declared them again. That user may then read the messages.
  </Checkbox>
);

interface UndoProps {
  vhost: string;
  queue: string;
  kind?: string;
  record?: number;
  group?: number; // whose log has the record
  triage?: boolean; // the loss is a retry, a move or a discard, whose undo needs no administrator
  onUndone?: () => void;
  onClose: () => void;
}

/** UndoDialog shows a loss of a queue, by default the last one, and reverses it. */
export function UndoDialog({ vhost, queue, kind, record, group, triage, onUndone, onClose }: UndoProps) {
  const inGroup = group === undefined ? '' : `?group=${group}`;
  const address = (triage ? `/api/queues${path(vhost, queue)}/messages/undo` : `/api/undo${path(vhost)}`) + inGroup;
  const [force, setForce] = useState(false);
  const [finished, setFinished] = useState(false);
  const missed = useRef(0); // the record from which a rescue is offered once this dialog has closed
  const [missedFrom, setMissedFrom] = useState(0);
  const asked = { queue, force: force || undefined, include_finished: finished || undefined };
  const { plan, fault, pending } = useDryRun<Undone>(address, { ...asked, record, kind: kind === lastLoss ? '' : kind });
  const [forceOffered, offerForce] = useState(false);
  const [finishedOffered, offerFinished] = useState(false);
  if (!forceOffered && !triage && (fault.includes('--force') || plan?.bindings_withheld)) offerForce(true);
  if (!finishedOffered && (fault.includes('--include-finished') || plan?.finished_left_out)) offerFinished(true);
  const undo = async () => {
    if (!plan) throw new Error('Nothing to undo.');
    const shown = { record: plan.record, up_to: plan.up_to, kind: plan.kind === 'limit' ? plan.kind : undefined };
    const done = await send<Undone>('POST', address, { ...asked, ...shown });
    if (!done) throw new Error('Nothing to undo.');
    onUndone?.();
    if (Object.keys(done.missed ?? {}).length > 0) missed.current = plan.record;
    const removed = done.messages_removed ? `, ${counted(done.messages_removed, 'message')} removed` : '';
    const skipped = done.finished_left_out ? `, ${counted(done.finished_left_out, 'message')} skipped` : '';
    const unfit = done.messages_over_limit + done.messages_replaced + done.expired_left_out;
    return undoNotice(`${counted(done.messages, 'message')} restored${removed}${skipped}.`, [
      ...missing(done, done.partial),
      unfit && `Skipped because the queue would not keep them: ${counted(unfit, 'message')}.`,
      ...skippedBindings(done),
    ]);
  };
  if (missedFrom) return <RescueDialog vhost={vhost} from={missedFrom} inGroup={inGroup} onClose={onClose} />;
  return (
    <Dialog
      title={`Undo in ${visible(queue)}`}
      submit={submitText(plan)}
      act={undo}
      onClose={() => (missed.current ? setMissedFrom(missed.current) : onClose())}
    >
      <div class="effects">{plan ? effects(plan).map((text) => <p key={text}>{text}</p>) : pending}</div>
      {forceOffered && <Force onChange={setForce} />}
      {finishedOffered && (
        <Checkbox name="finished" onChange={setFinished}>
          Also restore the messages that consumers have finished since. Their work may be done twice.
        </Checkbox>
      )}
    </Dialog>
  );
}

function submitText(plan: Undone | undefined): string {
  if (plan?.kind === 'seek') return 'Undo the seek';
  return plan ? `Restore ${counted(plan.messages, 'message')}` : 'Restore';
}

function effects(plan: Undone): string[] {
  const holders = visible(Object.keys(plan.dead_letters_by_queue ?? {}).join(', '));
  const copy = plan.kind === 'move' ? 'moved message' : 'dead letter';
  return [
    `${losses[plan.kind]} at ${timeOf(plan.time)} removed ${counted(plan.messages, 'message')} (${size(plan.bytes)}). Undo restores the original order.`,
    plan.finished_left_out && `${counted(plan.finished_left_out, 'more message')} will be skipped: consumers have finished them.`,
    plan.messages_finished && `Consumers have already finished ${counted(plan.messages_finished, 'message')} of these.`,
    plan.partitions && `The super stream returns with ${counted(plan.partitions, 'partition')}.`,
    plan.kind === 'expire' && 'Their TTL starts again.',
    plan.messages_expired && `${counted(plan.messages_expired, 'more message')} will expire at once.`,
    plan.messages_over_limit &&
      `${counted(plan.messages_over_limit, 'more message')} will be skipped: undo again when there is room.`,
    plan.messages_replaced && `${counted(plan.messages_replaced, 'more message')} will be skipped: there are newer last values.`,
    plan.messages_removed && `${counted(plan.messages_removed, 'message')} that the seek restored will be removed again.`,
    plan.unacked_left_out && `${counted(plan.unacked_left_out, 'message')} that the seek restored will stay: unacked.`,
    plan.consumed_left_out && `${counted(plan.consumed_left_out, 'message')} that the seek restored already left the queue.`,
    plan.expired_left_out && `${counted(plan.expired_left_out, 'more message')} will be skipped: the TTL has ended.`,
    ...missing(plan, plan.partial),
    plan.repeats_left_out && `${counted(plan.repeats_left_out, 'message')} will be skipped: already back in the queue.`,
    plan.declares_queue && 'The queue will be declared again with its original arguments.',
    plan.bindings && `${counted(plan.bindings, 'binding')} will be restored.`,
    plan.bindings_left_out && `${counted(plan.bindings_left_out, 'binding')} cannot be restored: the exchange was deleted.`,
    plan.bindings_withheld &&
      `${counted(plan.bindings_withheld, 'binding')} will be skipped: another user has declared the exchange again.`,
    plan.dead_letters &&
      `${counted(plan.dead_letters, copy)} will be removed${holders && ` from ${holders}`}, so that none is doubled.`,
    plan.dead_letters_left_out &&
      `${counted(plan.dead_letters_left_out, copy)} cannot be removed: already consumed, or in a stream.`,
    ...sideEffects(plan),
    ...misses(plan),
  ].filter((text) => typeof text === 'string');
}

interface Rescued extends Forecast {
  queues: Record<string, number>;
  left: number;
  forbidden: number;
  withheld: number;
  history_gap?: Gap;
}

const total = (of: Rescued | undefined) =>
  counted(
    Object.values(of?.queues ?? {}).reduce((sum, n) => sum + n, 0),
    'message',
  );

/** RescueDialog shows which queues the unroutable messages of a virtual host reach now, and delivers them. */
export function RescueDialog({
  vhost,
  from,
  inGroup = '',
  onClose,
}: {
  vhost: string;
  from?: number;
  inGroup?: string;
  onClose: () => void;
}) {
  const address = `/api/rescue${path(vhost)}${inGroup}`;
  const [force, setForce] = useState(false);
  const { plan, pending } = useDryRun<Rescued>(address, { force, from });
  const [forceOffered, offerForce] = useState(false);
  if (!forceOffered && plan?.withheld) offerForce(true);
  const rescue = async () => {
    if (!plan) throw new Error('Nothing to rescue.');
    return `${total(await send<Rescued>('POST', address, { force, from }))} rescued.`;
  };
  return (
    <Dialog
      title={`Rescue ${from ? 'missed' : 'unroutable'} messages in ${visible(vhost)}`}
      submit={`Deliver ${total(plan)}`}
      act={rescue}
      onClose={onClose}
    >
      <div class="effects">{plan ? rescueEffects(plan).map((text) => <p key={text}>{text}</p>) : pending}</div>
      <GapWarning of={plan?.history_gap} />
      {forceOffered && <Force onChange={setForce} />}
    </Dialog>
  );
}

function rescueEffects({ queues, left, forbidden, withheld, ...plan }: Rescued): string[] {
  return [
    ...Object.entries(queues).map(([queue, n]) => `${counted(n, 'message')} to ${visible(queue)}`),
    plan.messages_expired && `${counted(plan.messages_expired, 'more message')} will expire at once.`,
    plan.messages_over_limit && `Length limits may drop ${counted(plan.messages_over_limit, 'message')}.`,
    plan.messages_replaced && `Newer last values will replace ${counted(plan.messages_replaced, 'more message')}.`,
    ...sideEffects(plan),
    `Still unroutable: ${counted(left, 'message')}.`,
    forbidden && `You lack read permission for the exchange or topic of ${counted(forbidden, 'message')}.`,
    withheld && `${counted(withheld, 'message')} will be skipped: another user has declared the queue again.`,
  ].filter((text) => typeof text === 'string');
}

interface UndoneRoutes extends Misses {
  kind: 'delete-exchange' | 'unbind';
  record: number;
  time: string;
  declares_exchanges?: string[];
  bindings: number;
  first_bindings?: string[];
  bindings_left_out: number;
  bindings_withheld: number;
}

/** useUndoOffer returns a function that makes the notice for a deleted exchange or binding. */
export function useUndoOffer(vhost: string, exchange: string): (text: string) => Notice {
  const undo = () => go(`${href('exchanges', vhost, exchange)}?undo=${lastLoss}`);
  const may = mayAdminister(useScope());
  return (text) => (may ? { text, action: ['Undo…', undo] } : { text });
}

export const UndoRoutesButton = () =>
  mayAdminister(useScope()) && (
    <button type="button" class="btn" onClick={() => setQuery({ undo: lastLoss })}>
      Undo last deletion…
    </button>
  );

/** UndoRoutes opens the undo of an exchange's last deletion or unbinding when the URL asks for it, and then the rescue. */
export function UndoRoutes({ vhost, exchange }: { vhost: string; exchange: string }) {
  const asked = useRoute().query.has('undo');
  const [from, setFrom] = useState(0);
  if (asked) return <UndoRoutesDialog vhost={vhost} exchange={exchange} onUnroutable={setFrom} />;
  return from ? <RescueDialog vhost={vhost} from={from} onClose={() => setFrom(0)} /> : null;
}

function UndoRoutesDialog({
  vhost,
  exchange,
  onUnroutable,
}: {
  vhost: string;
  exchange: string;
  onUnroutable: (from: number) => void;
}) {
  const address = `/api/undo${path(vhost)}`;
  const [force, setForce] = useState(false);
  const record = Number(useRoute().query.get('undo')) || undefined;
  const { plan, pending } = useDryRun<UndoneRoutes>(address, { exchange, record, force });
  const undo = async () => {
    if (!plan) throw new Error('Nothing to undo.');
    const done = await send<UndoneRoutes>('POST', address, { exchange, record: plan.record, force });
    const missed = await send<Rescued>('POST', `/api/rescue${path(vhost)}`, { from: plan.record, dry_run: true });
    if (Object.keys(missed?.queues ?? {}).length > 0) onUnroutable(plan.record);
    const restored = `${done?.declares_exchanges ? 'The exchange and ' : ''}${counted(done?.bindings ?? 0, 'binding')} restored.`;
    return undoNotice(restored, skippedBindings(done ?? {}));
  };
  return (
    <Dialog title={`Undo in ${visible(exchange)}`} submit="Restore" act={undo} onClose={() => setQuery({ undo: '' })}>
      <div class="effects">{plan ? routeEffects(plan).map((text) => <p key={text}>{text}</p>) : pending}</div>
      {(force || !!plan?.bindings_withheld) && <Force onChange={setForce} />}
    </Dialog>
  );
}

function routeEffects({ declares_exchanges = [], first_bindings = [], ...plan }: UndoneRoutes): string[] {
  return [
    `${plan.kind === 'unbind' ? 'A binding' : 'The exchange'} was deleted at ${timeOf(plan.time)}.`,
    ...declares_exchanges.map((name) => `${visible(name)} will be declared again.`),
    `${counted(plan.bindings, 'binding')} will be restored.`,
    ...first_bindings.map(visible),
    plan.bindings_left_out && `${counted(plan.bindings_left_out, 'binding')} cannot be restored: one end was deleted.`,
    plan.bindings_withheld &&
      `${counted(plan.bindings_withheld, 'binding')} will be skipped: another user has declared one end again.`,
    ...misses(plan),
  ].filter((text) => typeof text === 'string');
}
