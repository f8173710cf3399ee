import { useState } from 'preact/hooks';
import { Failure, logIn, logOut, reason, send } from './api';
import { Logo } from './logo';

/** checkSession says why the console cannot be used after a login with the right password. */
async function checkSession(): Promise<void> {
  try {
    await send('GET', '/api/whoami');
  } catch (failed) {
    if (!(failed instanceof Failure) || failed.status !== 401) throw failed;
    if (failed.message !== 'Not management user')
      throw new Error(`The session was not accepted: ${failed.message}. The console needs cookies.`);
    await logOut();
    throw new Error('This user needs one of the tags management, policymaker, monitoring or administrator.');
  }
}

export function Login({ onLogIn }: { onLogIn: () => Promise<void> }) {
  const [fault, setFault] = useState('');
  const [busy, setBusy] = useState(false);
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setBusy(true);
    try {
      await logIn(`${form.get('username')}`, `${form.get('password')}`);
      await checkSession();
      await onLogIn();
    } catch (failed) {
      setFault(reason(failed));
    }
    setBusy(false);
  };
  return (
    <main class="login">
      <form class="panel" onSubmit={submit}>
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
