// The dialog for every action that removes, moves or sends messages, or takes a setting or a right away.
import type { ComponentChildren } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Failure, reason } from '../api';
import { counted } from '../format';
import { refresh } from '../live';
import { type Action, apply, type Outcome, type Plan, planOf, type Step, stop } from '../plan';
import { useRoute } from '../route';
import { withLocalTimes } from '../zone';
import { fieldsOf } from './dialog';
import { addTask, type Notice, notify, soon } from './notice';
import { PlanView, resultLines, sentence, subjectOf } from './plan_view';
import { UndoDialog } from './restore';
import { Name } from './text';

/** Form makes an action of a form's fields. Its errors are shown in the dialog. It returns undefined while a field is missing. */
type Form = (fields: Record<string, string>) => Action | undefined | Promise<Action | undefined>;

/** Label is the text of the button that confirms. */
type Label = string | ((plan?: Plan) => string);

/** counting makes a label that has the number of messages which the action names. */
export const counting = (verb: string, kind: Step['kind']) => (plan?: Plan) => {
  if (!plan) return verb;
  const others = plan.steps.filter((step) => step.kind === kind && step.side_effect);
  const n = others.reduce((left, { messages = 0 }) => left - messages, kind === 'sends' ? plan.totals.sent : plan.totals.lost);
  return `${verb} ${counted(n, 'message')}`;
};

export const undoLabel = (plan?: Plan) => (plan?.totals.sent ? counting('Restore', 'sends')(plan) : 'Undo');

interface Props {
  action: Action | Form;
  submit: Label;
  title?: string; // by default, the plan's
  /** live makes a form show its plan while the user types. Other forms plan when they are submitted, and apply a harmless plan at once. */
  live?: boolean;
  done?: string; // the notice of a complete result, in place of the steps that only set something
  onDone?: (result: Plan) => void;
  follows?: (result: Plan) => Notice['actions']; // further offers of the result's notice
  onPlanned?: (plan: Plan | undefined, fault: string) => void;
  resumes?: State; // of an apply that has failed in the background
  onClose: () => void;
  children?: ComponentChildren; // the fields
}

/** Offer is a plan on the screen. */
interface Offer {
  action: Action;
  plan: Plan;
  fields: string; // from which the action was made
  refusal?: string; // why the previous plan was not applied
}

const typingPause = 300; // ms
const doubleClick = 600; // ms for which a new plan cannot be confirmed

const isHarmless = (plan: Plan) => !plan.unlisted && plan.steps.every(({ kind }) => kind === 'sets');

/** PlanDialog shows what an action would do, and applies exactly that plan. Only a click or a key on its button confirms. */
export function PlanDialog(props: Props) {
  const { action, submit, title, onClose, children } = props;
  const live = props.live || typeof action !== 'function';
  const dialog = useRef<HTMLDialogElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const view = useRef<HTMLDivElement>(null);
  const heading = useId();
  const { offer, fault, work, plan, withdraw, confirm } = usePlan(props, dialog, form);
  const [armed, setArmed] = useState<Offer>();
  const [growing, setGrowing] = useState<Offer>();

  useLayoutEffect(() => {
    dialog.current?.showModal();
    if (live && !props.resumes) plan(0);
  }, []);
  useLayoutEffect(() => {
    if (!offer) return;
    // The next Enter must not reach the button. A user who is typing keeps the focus.
    if (!live || offer.refusal || fault || !document.activeElement?.matches('input, select, textarea')) view.current?.focus();
    const timer = setTimeout(() => setArmed(offer), doubleClick);
    return () => clearTimeout(timer);
  }, [offer]);

  useLayoutEffect(() => props.onPlanned?.(offer?.plan, fault ?? ''), [offer, fault]);

  const onSubmit = (event: SubmitEvent) => {
    event.preventDefault();
    if (work) return;
    if (!offer) plan(0, !live);
    else if (armed === offer) void confirm(offer, growing === offer);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const target = event.target as Element;
    if (event.key !== 'Enter' || target.matches('textarea')) return;
    if (event.repeat || (offer && target.matches('input, select'))) event.preventDefault();
  };
  const loses = offer?.plan.steps.some(({ kind }) => kind === 'loses');
  const isIdle = offer?.plan.steps.every(({ kind }) => kind === 'skips') && !offer.plan.unlisted;
  const label = typeof submit === 'string' ? submit : submit(offer?.plan);
  const lacksPlan = live && !offer && !!fault;
  const name = title ?? offer?.plan.title ?? label;
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={heading}>
      <form ref={form} onSubmit={onSubmit} onKeyDown={onKeyDown}>
        <h2 id={heading}>
          <Name of={withLocalTimes(name)} />
        </h2>
        <div class="plan-fields" onInput={() => (live ? plan(typingPause) : withdraw())}>
          {children}
        </div>
        {offer?.refusal && (
          <p class="fault" role="alert">
            {sentence(offer.refusal)}
          </p>
        )}
        <div ref={view} class="plan-place" tabIndex={-1} aria-live="polite">
          {offer && <PlanView plan={offer.plan} titled={offer.plan.title !== name} />}
          {work && <p class="hint">{work.text}</p>}
        </div>
        {offer?.refusal && offer.plan.totals.lost + offer.plan.totals.sent > 0 && (
          <label class="checkbox">
            <input
              type="checkbox"
              checked={growing === offer}
              onChange={(event) => setGrowing(event.currentTarget.checked ? offer : undefined)}
            />
            <span>Go ahead even if these counts grow further</span>
          </label>
        )}
        {fault && (
          <p class="fault" role="alert">
            {fault}
          </p>
        )}
        {fault && offer && <p class="hint">If you confirm again, the broker does only what is left of this plan.</p>}
        <div class="actions">
          <button type="button" class="btn" onClick={() => dialog.current?.close()}>
            {work?.applies ? 'Continue in the background' : 'Cancel'}
          </button>
          <button
            key={lacksPlan}
            type="submit"
            class={loses ? 'btn primary danger' : 'btn primary'}
            disabled={!!work || (offer ? armed !== offer || !!isIdle : live && !fault)}
            onClick={(event) => event.detail > 1 && event.preventDefault()}
          >
            {lacksPlan ? 'Plan again' : label}
          </button>
        </div>
      </form>
    </dialog>
  );
}

interface State {
  offer?: Offer;
  fault?: string;
  work?: { text: string; applies?: boolean };
}

type Ref<T> = { current: T | null };

/** usePlan makes the requests of a dialog. An apply outlives the dialog, and then reports in notices. */
function usePlan(props: Props, dialog: Ref<HTMLDialogElement>, form: Ref<HTMLFormElement>) {
  const [state, setState] = useState<State>(props.resumes ?? {});
  const own = useRef<{ props: Props; planning?: AbortController; detach?: (() => void) | undefined }>({ props }).current;
  own.props = props;
  const fieldsNow = () => (form.current ? fieldsOf(form.current) : {});
  useEffect(
    () => () => {
      own.planning?.abort();
      own.detach?.();
    },
    [],
  );

  function withdraw() {
    own.planning?.abort();
    if (!own.detach) setState({});
  }

  function plan(after: number, mayApply = false) {
    withdraw();
    if (own.detach) return;
    own.planning = new AbortController();
    const { signal } = own.planning;
    const show = (next: State) => signal.aborted || setState(next);
    show({ work: { text: 'Planning…' } });
    setTimeout(async () => {
      let action: Action | undefined;
      try {
        if (signal.aborted) return;
        const [given, fields] = [own.props.action, fieldsNow()];
        action = typeof given === 'function' ? await given(fields) : given;
        if (!action) return show({});
        const plan = await planOf(action, signal, (text) => show({ work: { text } }));
        const offer = { action, plan, fields: JSON.stringify(fields) };
        if (mayApply && isHarmless(plan) && !signal.aborted) await confirm(offer, false, false);
        else show({ offer });
      } catch (failed) {
        show({ fault: faultOf(failed, action) });
      }
    }, after);
  }

  async function confirm(offer: Offer, mayGrow: boolean, isShown = true) {
    if (own.detach) return;
    if (offer.fields !== JSON.stringify(fieldsNow())) return plan(0);
    const began = performance.now();
    let progress = 'Applying…';
    let task: ReturnType<typeof addTask> | undefined;
    own.detach = () => {
      task ??= addTask(`${offer.plan.title}: ${progress}`, () => stop(offer.action, offer.plan));
    };
    const show = () => setState({ ...(isShown && { offer }), work: { text: progress, applies: true } });
    show();
    const outcome = await apply(offer.action, offer.plan, mayGrow, (text) => {
      progress = text;
      if (task) task.tell(`${offer.plan.title}: ${text}`);
      else if (performance.now() - began > soon) dialog.current?.close();
      else show();
    }).catch((failed): Outcome => ({ reason: faultOf(failed, offer.action) }));
    own.detach = undefined;
    task?.end();
    refresh();
    if (outcome.result) {
      dispatchEvent(new Event(appliedEvent));
      notify(noticeOf(outcome.result, outcome, offer.action, own.props));
      dialog.current?.close();
      return own.props.onDone?.(outcome.result);
    }
    // After a failure the same plan stays, because a new one would send again what has already arrived.
    const { plan: changed, reason: why = '' } = outcome;
    const next = (fields: string): State =>
      changed
        ? { offer: { action: offer.action, plan: changed, fields, refusal: why } }
        : { fault: why, ...(isShown && { offer: { action: offer.action, plan: offer.plan, fields } }) };
    if (dialog.current?.open) return setState(next(offer.fields));
    const reopen = () =>
      open((close) => <PlanDialog action={offer.action} submit={own.props.submit} resumes={next('{}')} onClose={close} />);
    notify({
      text: `${sentence(offer.plan.title)}\n${sentence(why)}`,
      bad: true,
      stays: true,
      actions: [['Show the plan…', reopen]],
    });
  }

  return { ...state, plan, withdraw, confirm };
}

/** faultOf adds the way out if an object has changed since its form opened. */
const faultOf = (failed: unknown, action: Action | undefined) =>
  failed instanceof Failure && failed.status === 412 && action?.headers?.['If-Match']
    ? `${sentence(reason(failed))} Cancel, and open the form again to see the current settings.`
    : reason(failed);

/** noticeOf says what an apply has and has not done, and offers what can follow. */
function noticeOf(result: Plan, { error, reason }: Outcome, action: Action, { submit, done, follows }: Props): Notice {
  const { undo, incomplete, rest = action } = result;
  const lines = resultLines(result, incomplete ? undefined : done);
  if (incomplete)
    lines.unshift(error === 'stopped' ? 'Stopped.' : sentence(reason ? `Not all was done: ${reason}` : 'Not all was done'));
  const actions: Notice['actions'] = follows?.(result) ?? [];
  if (incomplete) actions.push(['Do the rest…', () => openPlan(rest, submit)]);
  if (undo.action) actions.push(['Undo…', () => undo.action && openUndo(undo.action)]);
  const stays = !!incomplete || result.steps.some(({ kind }) => kind === 'skips');
  return { text: lines.join('\n'), about: subjectOf(result), bad: !!incomplete && error !== 'stopped', stays, actions };
}

let open = (_: (close: () => void) => ComponentChildren) => {};

/** openPlan opens the dialog of a plain action. The dialog stays if the row that opened it goes. */
export function openPlan(action: Action, submit: Label, onDone?: Props['onDone']): void {
  open((close) => <PlanDialog action={action} submit={submit} {...(onDone && { onDone })} onClose={close} />);
}

export function openUndo(action: Action): void {
  open((close) => <UndoDialog action={action} onClose={close} />);
}

/** OpenedPlan is the place of these dialogs. It drops them when the browser goes to another page. */
export function OpenedPlan() {
  const [shown, setShown] = useState<{ dialog: ComponentChildren }>();
  const close = () => setShown(undefined);
  useLayoutEffect(close, [useRoute().parts.join('/')]);
  open = (make) => setShown((present) => present ?? { dialog: make(close) });
  return <>{shown?.dialog}</>;
}

const appliedEvent = 'millrace-applied';

/** useApplied counts the applied plans, for a list that does not update itself. */
export function useApplied(): number {
  const [applied, setApplied] = useState(0);
  useEffect(() => {
    const count = () => setApplied((n) => n + 1);
    addEventListener(appliedEvent, count);
    return () => removeEventListener(appliedEvent, count);
  }, []);
  return applied;
}
