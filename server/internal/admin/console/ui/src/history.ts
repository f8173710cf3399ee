// The broker's history of depths and rates, over the time range that the user has chosen.
import { useState } from 'preact/hooks';
import { path } from './api';
import type { Live } from './live';
import { usePolled } from './poll';
import type { Samples } from './types';

export interface Range {
  label: string;
  seconds: number;
  tickMinutes: number; // distance between the labels of the time axis
}

export const ranges: [Range, ...Range[]] = [
  { label: '10m', seconds: 600, tickMinutes: 2 },
  { label: '1h', seconds: 3600, tickMinutes: 10 },
  { label: '1d', seconds: 86_400, tickMinutes: 4 * 60 },
  { label: '7d', seconds: 604_800, tickMinutes: 24 * 60 },
];

const rangeKey = 'millrace-range';

const storedRange = () => ranges.find(({ seconds }) => `${seconds}` === localStorage.getItem(rangeKey)) ?? ranges[0];

export interface History extends Live<Samples> {
  range: Range;
  setRange: (range: Range) => void;
}

/** chartsOf returns the API path for all virtual hosts, one virtual host, or one queue. */
export const chartsOf = (vhost: string, queue = ''): string => `/api/charts${path(...[vhost, queue].filter(Boolean))}`;

/** useHistory keeps the samples of a path from chartsOf up to date. The browser remembers the range. */
export function useHistory(address: string): History {
  const [range, change] = useState(storedRange);
  const samples = usePolled<Samples>(`${address}?age=${range.seconds}`, ({ step }) => Math.min(Math.max(step / 2, 2000), 30_000));
  const setRange = (chosen: Range) => {
    localStorage.setItem(rangeKey, `${chosen.seconds}`);
    change(chosen);
  };
  return { ...samples, range, setRange };
}

/** nearestSample returns the index of the sample closest to a time, or undefined if none is within a step. */
export function nearestSample({ times, step }: Samples, at: number): number | undefined {
  const distances = times.map((time) => Math.abs(time - at));
  const least = Math.min(...distances);
  return least <= step ? distances.indexOf(least) : undefined;
}
