import { useEffect, useState } from 'preact/hooks';
import { Failure, reason, send } from './api';
import { Frame } from './frame';
import { connection, forget, refresh } from './live';
import { Login } from './login';
import { Boundary } from './parts/boundary';
import { Notices } from './parts/notice';

/** Who is the logged-in user, null if there is none, or an error text. */
type Who = { name: string; tags: string[] } | null | string;

export async function currentUser(): Promise<Who> {
  try {
    return (await send<{ name: string; tags: string[] }>('GET', '/api/whoami')) ?? null;
  } catch (failed) {
    return failed instanceof Failure && failed.status === 401 ? null : reason(failed);
  }
}

/** Console shows the pages, or the login form. */
export function Console({ first }: { first: Who }) {
  const [who, setWho] = useState(first);
  const [fault, setFault] = useState('');
  useEffect(() => {
    connection.changed = () => {
      setFault(connection.fault);
      if (!connection.signedOut) return;
      forget();
      setWho(null);
    };
  }, []);
  const ask = async () => {
    setWho(await currentUser());
    refresh();
  };
  if (typeof who === 'string') {
    return (
      <main class="login">
        <p>{who}</p>
        <button type="button" class="btn" onClick={ask}>
          Try again
        </button>
      </main>
    );
  }
  return (
    <Boundary>
      {who ? <Frame user={who.name} tags={who.tags} fault={fault} onLogOut={() => setWho(null)} /> : <Login onLogIn={ask} />}
      <Notices />
    </Boundary>
  );
}
