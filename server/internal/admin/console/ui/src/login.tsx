import { useState } from 'preact/hooks';
import { logIn, reason } from './api';
import { Logo } from './logo';

export function Login({ onLogIn }: { onLogIn: () => Promise<void> }) {
  const [fault, setFault] = useState('');
  const [busy, setBusy] = useState(false);
  const send = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setBusy(true);
    try {
      await logIn(`${form.get('username')}`, `${form.get('password')}`);
      await onLogIn();
    } catch (failed) {
      setFault(reason(failed));
    }
    setBusy(false);
  };
  return (
    <main class="login">
      <form class="panel" onSubmit={send}>
        <h1>
          <Logo /> Millrace
        </h1>
        <div class="field">
          <label for="username">Username</label>
          <input id="username" name="username" autocomplete="username" required autofocus spellcheck={false} />
        </div>
        <div class="field">
          <label for="password">Password</label>
          <input id="password" name="password" type="password" autocomplete="current-password" required />
        </div>
        {fault && (
          <p class="fault" role="alert">
            {fault}
          </p>
        )}
        <button type="submit" class="btn primary" disabled={busy}>
          Log in
        </button>
      </form>
    </main>
  );
}
