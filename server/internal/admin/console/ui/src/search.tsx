import { useEffect, useId, useRef, useState } from 'preact/hooks';
import { send } from './api';
import { Name } from './parts/text';
import { readings, readingsOf } from './reading';
import { go, href, searchFor } from './route';
import { listOf, type Scope, useScope } from './scope';
import type { Page } from './types';

interface Suggestion {
  kind: string;
  name: string;
  to: string;
}

/** longestName is the length limit of queue and exchange names. */
const longestName = 255;

const inMessages = (text: string): Suggestion => ({
  kind: `search as ${readings[readingsOf(text.trim())[0]]}`,
  name: text,
  to: searchFor({ q: text.trim() }),
});

/** named returns the first objects of a kind whose name contains the text. */
async function named(kind: string, text: string, scope: Scope): Promise<Suggestion[]> {
  const list = `${kind}s`;
  const query = new URLSearchParams({ name: text, page: '1', page_size: '6', columns: 'name,vhost' });
  const from = kind === 'connection' ? '/api/connections' : listOf(list, scope);
  const page = await send<Page<{ name: string; vhost: string }>>('GET', `${from}?${query}`).catch(() => undefined);
  return (page?.items ?? []).map(({ name, vhost }) => ({
    kind,
    name,
    to: kind === 'connection' ? href(list, name) : href(list, vhost, name || 'amq.default'),
  }));
}

/** suggest lists what the text may mean, the most likely first. */
async function suggest(text: string, scope: Scope): Promise<Suggestion[]> {
  if (!text.trim()) return [];
  if (text.length > longestName) return [inMessages(text)];
  const objects = (await Promise.all(['queue', 'exchange', 'connection'].map((kind) => named(kind, text, scope)))).flat();
  // A number is more likely an order than part of a port or of a generated name.
  const isNumber = /^\s*\d+\s*$/.test(text) && !objects.some(({ name }) => name === text);
  return isNumber ? [inMessages(text), ...objects] : [...objects, inMessages(text)];
}

/** Search finds objects by name and messages by content. The / key focuses it, arrows select, and Enter opens. */
export function Search() {
  const scope = useScope();
  const input = useRef<HTMLInputElement>(null);
  const [text, setText] = useState('');
  const [shown, setShown] = useState<{ text: string; items: Suggestion[] }>();
  const [at, setAt] = useState(0);
  const list = useId();
  const items = shown?.items ?? [];
  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      const within = event.target as HTMLElement;
      if (event.key !== '/' || event.ctrlKey || event.metaKey || within.closest('input, textarea, select, dialog')) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener('keydown', focus);
    return () => removeEventListener('keydown', focus);
  }, []);
  // Typing updates the suggestions; a change of virtual host does not.
  useEffect(() => {
    let outdated = false;
    const timer = setTimeout(async () => {
      const found = await suggest(text, scope);
      if (outdated) return;
      setShown({ text, items: found });
      setAt(0);
    }, 120);
    return () => {
      outdated = true;
      clearTimeout(timer);
    };
  }, [text]);
  const close = () => {
    setText('');
    setShown(undefined);
    if (input.current) input.current.value = '';
  };
  const open = (item: Suggestion | undefined) => {
    if (!item) return;
    go(item.to);
    close();
    document.getElementById('content')?.focus({ preventScroll: true });
  };
  const keys = async (event: KeyboardEvent) => {
    const steps: Record<string, number> = { ArrowDown: 1, ArrowUp: -1 };
    const step = steps[event.key];
    const typed = input.current?.value ?? '';
    if (step && items.length) {
      event.preventDefault();
      setAt((at + step + items.length) % items.length);
    } else if (event.key === 'Enter' && !event.isComposing) {
      // After a paste, Enter comes before the suggestions.
      open(shown?.text === typed ? items[at] : (await suggest(typed, scope))[0]);
    } else if (event.key === 'Escape') close();
  };
  return (
    <search class="search">
      <input
        ref={input}
        type="text"
        role="combobox"
        placeholder="Find a message, queue, exchange or connection"
        aria-label="Find a message, queue, exchange or connection"
        aria-expanded={items.length > 0}
        aria-controls={list}
        aria-autocomplete="list"
        aria-activedescendant={items.length ? `${list}-${at}` : undefined}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => setText(event.currentTarget.value)}
        onKeyDown={keys}
        onBlur={() => setTimeout(() => setShown(undefined), 150)}
      />
      <kbd aria-hidden="true">/</kbd>
      <div class="hits" id={list} role="listbox" aria-label="Found" hidden={items.length === 0}>
        {items.map((item, i) => (
          // biome-ignore lint/a11y/useKeyWithClickEvents: the input keeps the focus and handles the keys
          // biome-ignore lint/a11y/useFocusableInteractive: the same
          <div key={item.to} id={`${list}-${i}`} role="option" aria-selected={i === at} onClick={() => open(item)}>
            <Name of={item.name} empty="(default)" /> <span class="dim">{item.kind}</span>
          </div>
        ))}
      </div>
    </search>
  );
}
