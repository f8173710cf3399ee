// The parts of a dry run that retries, moves, releases and cancellations share.
import { useEffect, useState } from 'preact/hooks';
import { visible } from './text';

export interface Forecast {
  up_to?: number; // in the real request, it leaves out the messages that have arrived since
  warnings?: string[];
  effects?: { text: string; drops?: number; replaces?: number; refuses?: number }[];
}

/** Effects shows doubts about the input, and what happens to each queue. */
export const Effects = ({ of }: { of: Forecast | undefined }) => (
  <>
    {of?.warnings?.map((text) => (
      <p key={text} class="warning">
        {visible(text)}
      </p>
    ))}
    {of?.effects?.map(({ text, drops, replaces, refuses }) => (
      <p key={text} class={drops || replaces || refuses ? 'warning' : ''}>
        {visible(text)}
      </p>
    ))}
  </>
);

const typingPause = 300; // ms

/** useTyped follows a dialog's fields for its dry run. They are undefined while the user types, so that no outdated plan is submitted. */
export function useTyped() {
  const [latest, setLatest] = useState<Record<string, string>>({});
  const [settled, settle] = useState(latest);
  useEffect(() => {
    const timer = setTimeout(() => settle(latest), typingPause);
    return () => clearTimeout(timer);
  }, [latest]);
  return [latest === settled ? settled : undefined, setLatest] as const;
}
