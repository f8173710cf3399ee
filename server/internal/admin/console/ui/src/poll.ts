// Polling, for responses that must not wait in line in the live stream, or that the stream cannot carry.
import { useEffect, useState } from 'preact/hooks';
import { Failure, reason, request } from './api';
import { parseAnswer } from './exact';
import { type Live, refreshEvent } from './live';

const retryDelay = 2000; // ms

/**
 * usePolled repeats a GET request while the page is visible. delayAfter returns the pause in ms, or undefined to stop.
 * A failure drops the last response, which may no longer be true.
 */
export function usePolled<T>(address: string, delayAfter: (body: T) => number | undefined): Live<T> {
  const [last, setLast] = useState<Live<T> & { address: string }>();
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let running: AbortController | undefined;
    const stop = () => {
      clearTimeout(timer);
      running?.abort();
    };
    const poll = async () => {
      stop();
      if (document.hidden) return;
      running = new AbortController();
      const { signal } = running;
      let delay: number | undefined = retryDelay;
      try {
        const response = await request('GET', address, { signal });
        const body = parseAnswer(await response.text()) as T;
        const missing = response.headers.get('X-Millrace-Missing-Groups')?.split(',').map(Number);
        setLast({ address, body, failure: undefined, missing });
        delay = delayAfter(body);
      } catch (error) {
        if (signal.aborted) return;
        const failure = error instanceof Failure ? error : new Failure(0, reason(error));
        setLast({ address, body: undefined, failure });
      }
      if (delay !== undefined && !signal.aborted) timer = setTimeout(poll, delay);
    };
    void poll();
    addEventListener(refreshEvent, poll);
    document.addEventListener('visibilitychange', poll);
    return () => {
      removeEventListener(refreshEvent, poll);
      document.removeEventListener('visibilitychange', poll);
      stop();
    };
  }, [address]);
  return last?.address === address ? last : { body: undefined, failure: undefined };
}
