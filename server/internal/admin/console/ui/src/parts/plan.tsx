// The dialog for every action that removes, moves or sends messages, or takes a setting or a right away.
import type { ComponentChildren } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { reason } from '../api';
import { refresh } from '../live';
import { type Action, apply, type Outcome, type Plan, planOf, stop } from '../plan';
import { fieldsOf } from './dialog';
import { addTask, type Notice, notify } from './notice';
import { PlanView, resultLines, sentence } from './plan_view';
import { Name } from './text';

/** Form makes an action of a form's fields. Its errors are shown in the dialog. It returns undefined while a field is missing. */
type Form = (fields: Record<string, string>) => Action | undefined | Promise<Action | undefined>;

interface Props {
  action: Action | Form;
  submit: string; // the button that confirms
  title?: string; // by default, the plan's
  /** live makes a form show its plan while the user types. Other forms plan when they are submitted, and apply a harmless plan at once. */
  live?: boolean;
  done?: string; // the notice of a complete result, in place of the steps that only set something
  onDone?: (result: Plan) => void;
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
const soon = 1000; // ms after which an apply that reports progress goes on in the background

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
    if (live) plan(0);
  }, []);
  useLayoutEffect(() => {
    if (!offer) return;
    // The next Enter must not reach the button. A user who is typing keeps the focus.
    if (!live || offer.refusal || !document.activeElement?.matches('input, select, textarea')) view.current?.focus();
    const timer = setTimeout(() => setArmed(offer), doubleClick);
    return () => clearTimeout(timer);
  }, [offer]);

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
  const name = title ?? offer?.plan.title ?? submit;
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={heading}>
      <form ref={form} onSubmit={onSubmit} onKeyDown={onKeyDown}>
        <h2 id={heading}>
          <Name of={name} />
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
        <div class="actions">
          <button type="button" class="btn" onClick={() => dialog.current?.close()}>
            {work?.applies ? 'Continue in the background' : 'Cancel'}
          </button>
          <button
            type="submit"
            class={loses ? 'btn primary danger' : 'btn primary'}
            disabled={!!work || (offer ? armed !== offer || !!isIdle : live && !fault)}
            onClick={(event) => event.detail > 1 && event.preventDefault()}
          >
            {live && fault ? 'Plan again' : submit}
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
  const [state, setState] = useState<State>({});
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
      try {
        if (signal.aborted) return;
        const [given, fields] = [own.props.action, fieldsNow()];
        const action = typeof given === 'function' ? await given(fields) : given;
        if (!action) return show({});
        const plan = await planOf(action, signal, (text) => show({ work: { text } }));
        const offer = { action, plan, fields: JSON.stringify(fields) };
        if (mayApply && isHarmless(plan) && !signal.aborted) await confirm(offer, false, false);
        else show({ offer });
      } catch (failed) {
        show({ fault: reason(failed) });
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
    }).catch((failed): Outcome => ({ reason: reason(failed) }));
    own.detach = undefined;
    task?.end();
    refresh();
    if (outcome.result || !dialog.current?.open) {
      notify(noticeOf(outcome, offer.action, own.props));
      dialog.current?.close();
      if (outcome.result) own.props.onDone?.(outcome.result);
    } else if (outcome.plan) setState({ offer: { ...offer, plan: outcome.plan, refusal: outcome.reason ?? '' } });
    else setState({ fault: outcome.reason ?? '' });
  }

  return { ...state, plan, withdraw, confirm };
}

/** noticeOf says what an apply has and has not done, and offers what can follow. */
function noticeOf({ result, error, reason = '' }: Outcome, action: Action, { submit, done }: Props): Notice {
  if (!result)
    return { text: sentence(reason), bad: true, stays: true, actions: [['Plan again…', () => openPlan(action, submit)]] };
  const { undo, incomplete, rest = action } = result;
  const lines = resultLines(result, incomplete ? undefined : done);
  if (incomplete)
    lines.unshift(error === 'stopped' ? 'Stopped.' : sentence(reason ? `Not all was done: ${reason}` : 'Not all was done'));
  const actions: Notice['actions'] = [];
  if (incomplete) actions.push(['Do the rest…', () => openPlan(rest, submit)]);
  if (undo.action) actions.push(['Undo…', () => undo.action && openPlan(undo.action, 'Undo')]);
  const stays = !!incomplete || result.steps.some(({ kind }) => kind === 'skips');
  return { text: lines.join('\n'), bad: !!incomplete && error !== 'stopped', stays, actions };
}

type Opened = Pick<Props, 'action' | 'submit' | 'onDone'>;

let open = (_: Opened) => {};

/** openPlan opens the dialog of a plain action. The dialog stays if the row or the page that opened it goes. */
export function openPlan(action: Action, submit: string, onDone?: Props['onDone']): void {
  open({ action, submit, ...(onDone && { onDone }) });
}

/** OpenedPlan is the place of openPlan's dialog. */
export function OpenedPlan() {
  const [opened, setOpened] = useState<Opened>();
  open = (next) => setOpened((present) => present ?? next);
  return opened ? <PlanDialog {...opened} onClose={() => setOpened(undefined)} /> : null;
}
