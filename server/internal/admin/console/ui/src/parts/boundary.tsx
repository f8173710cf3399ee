import type { ComponentChildren } from 'preact';
import { useErrorBoundary, useLayoutEffect } from 'preact/hooks';
import { Head } from './panel';
import { visible } from './text';

/** Boundary shows an error in place of children that fail to render. It tries again at the next navigation. */
export function Boundary({ children }: { children: ComponentChildren }) {
  const [error, retry] = useErrorBoundary((thrown) => console.error(thrown));
  useLayoutEffect(() => {
    if (!error) return;
    addEventListener('hashchange', retry);
    return () => removeEventListener('hashchange', retry);
  }, [error]);
  if (!error) return children;
  return (
    <>
      <Head title="Error">
        <button type="button" class="btn" onClick={retry}>
          Try again
        </button>
      </Head>
      <p class="fault" role="alert">
        <b>The console cannot show this page.</b> {visible(String(error))}
      </p>
    </>
  );
}
