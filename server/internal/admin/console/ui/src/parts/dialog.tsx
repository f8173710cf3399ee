import type { ComponentChildren } from 'preact';
import { useEffect, useId, useRef, useState } from 'preact/hooks';
import { reason } from '../api';
import { refresh } from '../live';
import { useScope } from '../scope';
import { type Notice, notify } from './notice';
import { Name, visible } from './text';

/** Action gets the fields by name and returns the notice to show. Its errors are shown in the dialog. */
type Action = (fields: Record<string, string>) => Promise<string | Notice>;

interface Props {
  title: ComponentChildren;
  submit?: string;
  act?: Action; // without one, the dialog only shows its content
  waits?: boolean; // for a dry run
  onClose: () => void;
  children?: ComponentChildren;
}

export function fieldsOf(form: HTMLFormElement) {
  const fields: Record<string, string> = {};
  for (const [name, value] of new FormData(form)) if (typeof value === 'string') fields[name] = value;
  return fields;
}

/** Dialog is a modal form for what needs no plan. Escape closes it and restores the focus. */
export function Dialog({ title, submit, act, waits, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [fault, setFault] = useState('');
  const [busy, setBusy] = useState(false);
  const heading = useId();
  useEffect(() => dialog.current?.showModal(), []);
  const send = async (event: SubmitEvent) => {
    event.preventDefault();
    if (!act) return;
    const fields = fieldsOf(event.target as HTMLFormElement);
    setBusy(true);
    try {
      notify(await act(fields));
      refresh();
      dialog.current?.close();
    } catch (failed) {
      setFault(reason(failed));
      setBusy(false);
    }
  };
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={heading}>
      <form onSubmit={send}>
        <h2 id={heading}>{typeof title === 'string' ? <Name of={title} /> : title}</h2>
        {children}
        {fault && (
          <p class="fault" role="alert">
            {fault}
          </p>
        )}
        <div class="actions">
          <button type="button" class="btn" onClick={() => dialog.current?.close()}>
            {act ? 'Cancel' : 'Close'}
          </button>
          {act && (
            <button type="submit" class="btn primary" disabled={busy || !!waits}>
              {submit}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

interface FieldProps {
  label: string;
  name: string;
  value?: string;
  hint?: string;
  type?: 'text' | 'password' | 'number';
  rows?: number;
  options?: (string | [value: string, label: string])[];
  required?: boolean;
  mono?: boolean;
  onInput?: (value: string) => void;
}

/** Field is a labelled input, text area or select. */
export function Field({ label, name, value = '', hint, type = 'text', rows, options, required, mono, onInput }: FieldProps) {
  const id = useId();
  const common = {
    id,
    name,
    required: !!required,
    class: mono ? 'mono' : '',
    'aria-describedby': hint ? `${id}-hint` : undefined,
    onInput: (event: Event) => onInput?.((event.currentTarget as HTMLInputElement).value),
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {options ? (
        <select {...common}>
          {options.map((option) => {
            const [choice, text] = typeof option === 'string' ? [option, option] : option;
            return (
              <option key={choice} value={choice} selected={choice === value}>
                {visible(text)}
              </option>
            );
          })}
        </select>
      ) : rows ? (
        <textarea {...common} rows={rows} defaultValue={value} spellcheck={false} />
      ) : (
        <input
          {...common}
          type={type as 'text'}
          defaultValue={value}
          autocomplete={type === 'password' ? 'new-password' : 'off'}
          spellcheck={false}
        />
      )}
      {hint && (
        <p class="hint" id={`${id}-hint`}>
          {hint}
        </p>
      )}
    </div>
  );
}

/** HostField selects a virtual host. It defaults to the one that the page shows. */
export function HostField({ value }: { value?: string | undefined }) {
  const { vhost, hosts } = useScope();
  return <Field label="Virtual host" name="vhost" value={value ?? (vhost || hosts[0] || '/')} options={hosts} />;
}

interface CheckboxProps {
  name: string;
  initially?: boolean;
  onChange?: (checked: boolean) => void;
  children: ComponentChildren;
}

/** Checkbox is a field that is absent from the form's values unless it is checked. */
export const Checkbox = ({ name, initially, onChange, children }: CheckboxProps) => (
  <label class="checkbox">
    <input
      type="checkbox"
      name={name}
      defaultChecked={!!initially}
      onChange={(event) => onChange?.(event.currentTarget.checked)}
    />
    <span>{children}</span>
  </label>
);
