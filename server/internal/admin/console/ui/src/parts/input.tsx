import { useLayoutEffect, useRef } from 'preact/hooks';

interface Props {
  label: string; // for screen readers
  placeholder: string;
  value: string;
  name?: string;
  class?: string;
  list?: string | undefined; // the id of a datalist
  search?: boolean;
  onInput?: (value: string) => void;
}

/** Input shows a value from the URL. It follows changes of the URL, except while the user's typing causes them. */
export function Input({ label, value, name, search, onInput, ...others }: Props) {
  const input = useRef<HTMLInputElement>(null);
  // An ordinary effect runs after the next paint, and would overwrite what was typed before it.
  useLayoutEffect(() => {
    if (input.current && !(onInput && input.current === document.activeElement)) input.current.value = value;
  }, [value]);
  return (
    <input
      {...others}
      ref={input}
      type={(search ? 'search' : 'text') as 'text'}
      name={name ?? ''}
      aria-label={label}
      defaultValue={value}
      spellcheck={false}
      autocomplete="off"
      onInput={(event) => onInput?.(event.currentTarget.value)}
    />
  );
}
