import { useCallback, useRef, useState } from 'preact/hooks';

/** useWidth follows the width, in pixels, of the element that gets the returned ref. */
export function useWidth(): [width: number, ref: (element: Element | null) => void] {
  const [width, setWidth] = useState(innerWidth);
  const observer = useRef<ResizeObserver>(undefined);
  const ref = useCallback((element: Element | null) => {
    observer.current?.disconnect();
    if (!element) return;
    observer.current = new ResizeObserver(() => setWidth(element.clientWidth));
    observer.current.observe(element);
  }, []);
  return [width, ref];
}
