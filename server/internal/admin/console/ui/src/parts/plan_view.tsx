// A plan and a result, in the broker's words.
import { count, counted } from '../format';
import type { Plan, Step } from '../plan';
import { withLocalTimes } from '../zone';
import { type Fact, Facts } from './panel';
import { Names, visible } from './text';
import './plan.css';

const readable = (text: string) => visible(withLocalTimes(text));

/** sentence starts a text with a capital letter, and ends it with a full stop. */
export const sentence = (text: string): string =>
  visible(text)
    .replace(/^[a-z]/, (first) => first.toUpperCase())
    .replace(/(?<![.!?])$/, '.');

const textOf = ({ text, vhost }: Step, { vhosts = [] }: Plan) =>
  sentence(vhost && vhosts.length > 1 ? `${text} (virtual host "${vhost}")` : text);

const markOf = ({ kind, side_effect }: Step) => (kind === 'skips' ? 'Not done' : side_effect ? 'Side effect' : '');

/** totalsOf sums up a plan that has several steps with messages, or steps that it does not list. */
function totalsOf({ steps, unlisted = 0, totals }: Plan, listed = steps.length): string[] {
  const more = steps.length - listed + unlisted;
  const counts = Object.entries({ removed: totals.lost, sent: totals.sent, 'left out': totals.skipped }).filter(([, n]) => n > 0);
  const adds = counts.length > 0 && (more > 0 || steps.filter(({ messages }) => messages).length > counts.length);
  return [
    ...(more > 0 ? [`And ${counted(more, 'more step')}.`] : []),
    ...(adds ? [`Messages in all: ${counts.map(([what, n]) => `${count(n)} ${what}`).join(', ')}.`] : []),
  ];
}

export function PlanView({ plan, titled }: { plan: Plan; titled: boolean }) {
  const { vhosts = [], filters = [], steps, samples = [], notes = [], undo } = plan;
  const scope: Fact[] = [
    [vhosts.length > 1 ? 'Virtual hosts' : 'Virtual host', vhosts.length > 0 && <Names of={vhosts} />],
    ['Only', filters.length > 0 && filters.map((filter) => <p key={filter}>{readable(filter)}</p>)],
  ];
  return (
    <section class="plan" aria-label="Plan">
      {titled && <h3>{readable(plan.title)}</h3>}
      {vhosts.length + filters.length > 0 && <Facts of={scope} />}
      {steps.length === 0 ? (
        <p>Nothing would change.</p>
      ) : (
        <ul class="plan-steps" aria-label="Steps" tabIndex={steps.length > 3 ? 0 : undefined}>
          {steps.map((step, i) => (
            <li key={i} class={markOf(step) && (step.kind === 'loses' ? 'fault' : 'warning')}>
              {markOf(step) && <strong>{markOf(step)}: </strong>}
              {textOf(step, plan)}
            </li>
          ))}
        </ul>
      )}
      {totalsOf(plan).map((text) => (
        <p key={text}>
          <strong>{text}</strong>
        </p>
      ))}
      {samples.length > 0 && (
        <ul class="plan-samples" aria-label="Examples">
          {samples.map(({ record, routing_key, body }, i) => (
            <li key={i}>
              <span class="dim">For example record {record}:</span> <bdi class="mono">{visible(routing_key)}</bdi>{' '}
              <bdi class="mono">{visible(body)}</bdi>
            </li>
          ))}
        </ul>
      )}
      {notes.map((text) => (
        <p key={text} class={text.startsWith('Warning:') ? 'warning' : ''}>
          {readable(text)}
        </p>
      ))}
      {undo.text && <p class={undo.reach === 'full' ? 'hint' : 'warning'}>{visible(undo.text)}</p>}
    </section>
  );
}

/** subjectOf names an action and its virtual host. The steps name the virtual hosts if there are several. */
export const subjectOf = ({ title, vhosts = [] }: Plan): string =>
  readable(vhosts.length === 1 ? `${title} · virtual host ${vhosts[0]}` : title);

const stepsInNotice = 6;

/** resultLines says what an action has done. If there is a summary, that replaces the steps that only set something. */
export function resultLines(result: Plan, summary: string | undefined): string[] {
  const steps = result.steps.filter(({ kind }) => !summary || kind !== 'sets');
  const unexpected = steps.filter(markOf).slice(0, stepsInNotice - 1);
  const listed = [...steps.filter((step) => !markOf(step)).slice(0, stepsInNotice - unexpected.length), ...unexpected];
  const lines = [...(summary ? [summary] : []), ...listed.map((step) => textOf(step, result))];
  return [
    ...(lines.length > 0 ? lines : ['Nothing was changed.']),
    ...totalsOf({ ...result, steps }, listed.length),
    ...(result.notes ?? []).map(readable),
    ...(result.undo.reach === 'partial' ? [visible(result.undo.text ?? '')] : []),
  ];
}
