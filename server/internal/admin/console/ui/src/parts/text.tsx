// Names, keys and messages come from clients. They are always rendered as text, with invisible characters made visible.
import { useEffect, useRef } from 'preact/hooks';
import './text.css';

// biome-ignore lint/suspicious/noControlCharactersInRegex: the expression exists to find them
const invisible = /[\u0000-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060\u2066-\u2069\ufeff]/g;

function picture(character: string): string {
  const code = character.charCodeAt(0);
  if (code < 0x20) return String.fromCharCode(0x2400 + code); // ␀ to ␟
  return code === 0x7f ? '␡' : `‹${code.toString(16).padStart(4, '0')}›`;
}

/** visible replaces control characters and bidirectional marks, which could make a name look like another. */
export const visible = (text: string): string => text.replace(invisible, picture);

/** visibleLines keeps line breaks and tabs. */
export const visibleLines = (text: string): string =>
  text.replace(invisible, (c) => ('\n\t'.includes(c) ? c : c === '\r' ? '' : picture(c)));

const shortName = 24; // characters

/** breakable lets a name wrap after its separators. */
const breakable = (text: string) => text.split(/(?<=[.:_/])/).map((part) => [part, /[.:_/]$/.test(part) && <wbr />]);

/** shortened drops the middle of a long name, for places that cannot hold a Name. */
export const shortened = (name: string): string => visible(name).replace(/^(.{6}).{2,}(.{11})$/u, '$1…$2');

/** fitter marks the names that need more lines than they have. It measures all before it marks any, to lay the page out only once. */
const fitter = new ResizeObserver((entries) =>
  requestAnimationFrame(() => {
    const names = entries.map(({ target }) => target);
    for (const name of names) name.removeAttribute('data-cut');
    for (const name of names.filter((one) => one.scrollHeight > one.clientHeight + 4)) name.setAttribute('data-cut', '');
  }),
);

/** Name isolates a name's text direction, and shows a placeholder for an empty name. A name that does not fit loses its middle. */
export function Name({ of, empty = '(empty)', mono }: { of: string; empty?: string; mono?: boolean }) {
  const box = useRef<HTMLElement>(null);
  const text = visible(of);
  const mayBeCut = text.length > 16;
  useEffect(() => {
    const name = box.current;
    if (!name || !mayBeCut) return;
    fitter.observe(name);
    return () => fitter.unobserve(name);
  }, [text]);
  if (!of) return <span class="dim">{empty}</span>;
  const end = [...text];
  const start = end.splice(0, end.length / 2);
  const half = (characters: string[]) => (text.length > shortName ? breakable(characters.join('')) : characters.join(''));
  return (
    <bdi ref={box} class={mono ? 'text mono' : 'text'} title={mayBeCut ? text : undefined}>
      {mayBeCut ? (
        <>
          <span>{half(start)}</span>
          <span>
            <span>{half(end)}</span>
          </span>
        </>
      ) : (
        text
      )}
    </bdi>
  );
}

/** Names lists short names in full. Of a longer list it shows the first, and has the others in a tooltip. */
export function Names({ of: [first = '', ...others] }: { of: string[] }) {
  const all = [first, ...others].join(', ');
  if (others.length === 0) return <Name of={first} />;
  if (all.length <= shortName) return <bdi>{visible(all)}</bdi>;
  return (
    <>
      <Name of={first} /> <span title={others.map(visible).join('\n')}>and {others.length} more</span>
    </>
  );
}

/** indented pretty-prints JSON. It changes only white space, so large numbers keep their digits. */
export function indented(text: string): string {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.min(depth, 16))}`; // the text would otherwise grow with the square of the depth
  return text.replace(/"(?:[^"\\]|\\.)*"|\s+|[{[]\s*[}\]]|[{}[\],:]/g, (token) => {
    if (token[0] === '"') return token;
    if (/^\s/.test(token)) return '';
    if (token.length > 1) return token[0] === '{' ? '{}' : '[]';
    if (token === ':') return ': ';
    if (token === ',') return `,${line()}`;
    if (token === '{' || token === '[') {
      depth++;
      return token + line();
    }
    depth--;
    return line() + token;
  });
}
