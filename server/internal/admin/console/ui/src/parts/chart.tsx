// The chart of a queue or of the overview: depth above rates, with marks for events.
import { useState } from 'preact/hooks';
import { count, dateTime, perSecond } from '../format';
import { type History, nearestSample, type Range, ranges } from '../history';
import type { Mark, Samples } from '../types';
import { useWidth } from '../width';
import { markLabels, mostImportant, rare, spaced } from './marks';
import { None, Panel } from './panel';
import { Plot, type Series } from './plot';
import { visible } from './text';

const markSpacing = 14; // pixels
const maxTooltipMarks = 4;
const maxListedMarks = 100;

interface Props {
  history: History;
  subject?: 'queue' | 'stream' | 'totals';
  moment?: number | undefined; // highlighted, in ms since 1970
  /** pick says what a click on the chart does. */
  pick?: { hint: string; open: (at: number) => void } | undefined;
}

export function HistoryPanel({ history, ...props }: Props) {
  const { failure, missing, range, setRange } = history;
  const samples = missing ? undefined : history.body;
  const switcher = (
    <span class="switch" role="group" aria-label="Time range">
      {ranges.map((one) => (
        <button key={one.seconds} type="button" aria-pressed={one === range} onClick={() => setRange(one)}>
          {one.label}
        </button>
      ))}
    </span>
  );
  return (
    <Panel title="History" note={switcher}>
      <div class="history">
        {samples ? (
          <Chart samples={samples} range={range} {...props} />
        ) : (
          <None missing={missing}>{failure?.message ?? 'Loading…'}</None>
        )}
        {samples && (
          <div class="legend marks">
            {Object.entries(markLabels).map(([kind, label]) => (
              <span key={kind}>
                <i class={`glyph ${kind}`} />
                {label}
              </span>
            ))}
            <span class="note">{failure ? `Out of date: ${failure.message}` : props.pick?.hint}</span>
            {samples.reconstructed && (
              <span class="note">Partly rebuilt from the log, without consumers and transient messages.</span>
            )}
          </div>
        )}
      </div>
      {!!samples?.marks.length && <Events of={samples.marks} onOpen={props.pick?.open} />}
    </Panel>
  );
}

function seriesOf(samples: Samples, subject: Props['subject']): { depth: Series[]; rates: Series[] } {
  const rate = (value: number) => `${perSecond(value)}/s`;
  return {
    depth: [
      { label: subject === 'stream' ? 'stored' : 'ready', color: 'in', values: samples.ready, text: count },
      { label: 'unacked', color: 'out', values: samples.unacked, text: count },
      ...(samples.waiting.some((n) => n > 0) ? [{ label: 'waiting', color: 'warn', values: samples.waiting, text: count }] : []),
    ],
    rates: [
      // A message that is routed to three queues counts three times, so this is not the publish rate.
      { label: subject === 'totals' ? 'into queues' : 'in', color: 'in', values: samples.in, text: rate },
      { label: 'out', color: 'out', values: samples.out, text: rate },
    ],
  };
}

function Chart({ samples, range, subject, moment, pick }: Omit<Props, 'history'> & { samples: Samples; range: Range }) {
  const { from, to, times, marks } = samples;
  const [width, box] = useWidth();
  const [cursor, setCursor] = useState<number>(); // from 0 to 1, so it stays under the pointer while time passes
  const timeAt = (part: number) => from + part * (to - from);
  const position = (at: number) => Math.min(Math.max((at - from) / (to - from), 0), 1) * 100;
  const partOf = ({ clientX, currentTarget }: MouseEvent) => {
    const { left } = (currentTarget as Element).getBoundingClientRect();
    return Math.min(Math.max((clientX - left) / width, 0), 1);
  };
  const selected = cursor === undefined ? undefined : nearestSample(samples, timeAt(cursor));
  const open = (sample: number | undefined) => {
    const at = times[sample ?? -1];
    if (at !== undefined) pick?.open(at);
  };
  const onKey = (event: KeyboardEvent) => {
    if (event.key === 'Enter') return open(selected);
    const last = times.length - 1;
    const now = selected ?? last;
    const targets: Record<string, number> = { ArrowLeft: now - 1, ArrowRight: now + 1, Home: 0, End: last };
    const at = times[targets[event.key] ?? -1];
    if (at === undefined) return;
    event.preventDefault();
    setCursor(position(at) / 100);
  };

  const { depth, rates } = seriesOf(samples, subject);
  const all = [...depth, ...rates];
  const announced = selected ?? times.length - 1;
  const positions = times.map(position);
  const markGap = ((to - from) * markSpacing) / width; // ms
  const drawn = spaced(marks, markGap);
  const rules = () => (
    <>
      {rare(drawn).map(({ kind, at }) => (
        <div key={at} class={`rule ${kind}`} style={{ left: `${position(at)}%` }} />
      ))}
      {moment !== undefined && moment >= from && <div class="rule moment" style={{ left: `${position(moment)}%` }} />}
      {selected !== undefined && <div class="rule cursor" style={{ left: `${positions[selected]}%` }} />}
    </>
  );
  return (
    <div
      ref={box}
      class={pick ? 'chart picks' : 'chart'}
      role="slider"
      tabIndex={0}
      aria-label="Depth and rates over time"
      aria-valuemin={0}
      aria-valuemax={Math.max(times.length - 1, 0)}
      aria-valuenow={Math.max(announced, 0)}
      aria-valuetext={`${dateTime(times[announced] ?? to)}: ${all.map((s) => `${s.text(s.values[announced] ?? 0)} ${s.label}`).join(', ')}`}
      onPointerMove={(event) => setCursor(partOf(event))}
      onPointerDown={(event) => setCursor(partOf(event))}
      onPointerLeave={(event) => event.pointerType === 'touch' || setCursor(undefined)}
      onBlur={() => setCursor(undefined)}
      onKeyDown={onKey}
      onClick={(event) => open(nearestSample(samples, timeAt(partOf(event))))}
    >
      <Plot title="Messages" series={depth} positions={positions} minStep={1} selected={selected}>
        {rules()}
        {drawn.map(({ kind, at }) => (
          <i key={at} class={`glyph ${kind}`} style={{ left: `${position(at)}%` }} />
        ))}
      </Plot>
      <Plot title="Messages per second" series={rates} positions={positions} minStep={0.1} selected={selected}>
        {rules()}
      </Plot>
      <div class="time-axis">
        {ticksOf(samples, range).map(([at, label]) => (
          <span key={at} style={{ left: `${position(at)}%` }}>
            {label}
          </span>
        ))}
      </div>
      {cursor !== undefined && selected !== undefined && (
        <Tooltip samples={samples} series={all} selected={selected} cursor={cursor} reach={markGap} />
      )}
    </div>
  );
}

/** ticksOf returns round local times and their labels. Midnight is labelled with its day. */
function ticksOf({ from, to }: Samples, { seconds, tickMinutes }: Range): [at: number, label: string][] {
  const start = new Date(from);
  const first = Math.floor((start.getHours() * 60 + start.getMinutes()) / tickMinutes) + 1;
  const tick = (n: number) => new Date(start.getFullYear(), start.getMonth(), start.getDate(), 0, n * tickMinutes);
  return Array.from({ length: seconds / 60 / tickMinutes }, (_, i) => tick(first + i))
    .filter((time) => time.getTime() <= to)
    .map((time) => [
      time.getTime(),
      time.getHours() + time.getMinutes() === 0
        ? time.toLocaleDateString('en-GB', { weekday: 'short' })
        : time.toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' }),
    ]);
}

interface TooltipProps {
  samples: Samples;
  series: Series[];
  selected: number;
  cursor: number;
  reach: number; // marks within so many ms are listed
}

function Tooltip({ samples: { to, step, times, consumers, marks }, series, selected, cursor, reach }: TooltipProps) {
  const at = times[selected] ?? to;
  const near = marks.filter((mark) => Math.abs(mark.at - at) <= Math.max(step, reach));
  const side = cursor > 0.5 ? 'right' : 'left';
  const distance = (cursor > 0.5 ? 1 - cursor : cursor) * 100;
  return (
    <div class="tooltip" role="tooltip" style={{ [side]: `min(${distance}% + 14px, 100% - var(--width))` }}>
      <b>{dateTime(at)}</b>
      {series.map(({ label, color, values, text }) => (
        <p key={label}>
          <i style={{ background: `var(--${color})` }} />
          {label} <b>{text(values[selected] ?? 0)}</b>
        </p>
      ))}
      <p>
        <i />
        consumers <b>{count(consumers[selected])}</b>
      </p>
      {mostImportant(near, maxTooltipMarks).map((mark, i) => (
        <p key={i} class="event">
          <i class={`glyph ${mark.kind}`} />
          <span>{visible(mark.text)}</span>
        </p>
      ))}
      {near.length > maxTooltipMarks && <p class="dim">and {count(near.length - maxTooltipMarks)} more</p>}
    </div>
  );
}

/** Events lists the marks, newest first. It serves phones and screen readers, which have no tooltip. */
function Events({ of, onOpen }: { of: Mark[]; onOpen: ((at: number) => void) | undefined }) {
  const listed = mostImportant(of, maxListedMarks);
  return (
    <details class="events">
      <summary>Events ({count(of.length)})</summary>
      <ul>
        {listed.map(({ at, kind, text }, i) => (
          <li key={i}>
            <i class={`glyph ${kind}`} />
            <time class="dim">{dateTime(at)}</time>
            <span>{visible(text)}</span>
            {onOpen && (
              <button type="button" class="link" aria-label={`Open just before: ${text}`} onClick={() => onOpen(at - 1)}>
                just before
              </button>
            )}
          </li>
        ))}
      </ul>
      {of.length > listed.length && <p class="hint">and {count(of.length - listed.length)} more</p>}
    </details>
  );
}
