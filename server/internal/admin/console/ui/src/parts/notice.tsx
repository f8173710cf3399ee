// Notices at the bottom of the page: results of actions, and the progress of background tasks.
import { useEffect, useReducer, useState } from 'preact/hooks';
import { reason, warnings } from '../api';
import { refresh } from '../live';
import { visible } from './text';

export interface Notice {
  text: string;
  bad?: boolean;
  action?: [label: string, does: () => void];
}

let show = (_: Notice) => {};

export function notify(notice: string | Notice): void {
  show(typeof notice === 'string' ? { text: notice } : notice);
}

/** act runs an action, shows its result and refreshes the page. */
export async function act(does: () => Promise<string | Notice>): Promise<void> {
  try {
    notify(await does());
  } catch (fault) {
    notify({ text: reason(fault), bad: true });
  }
  refresh();
}

interface Task {
  text: string; // progress
  stop: () => void;
}

const tasks = new Set<Task>();
let tasksChanged = () => {};
const soon = 1000; // ms

type Long = (signal: AbortSignal, tell: (text: string) => void) => Promise<Notice>;

/** run starts a task. If it takes longer than a second, it continues in the background with a notice that can stop it. */
export async function run(does: Long): Promise<Notice> {
  const mine = new AbortController();
  const task: Task = { text: '…', stop: () => mine.abort() };
  const tell = (text: string) => {
    task.text = text;
    tasksChanged();
  };
  const done = does(mine.signal, tell);
  const early = await Promise.race([done, new Promise<undefined>((resolve) => setTimeout(resolve, soon))]);
  if (early) return early;
  tasks.add(task);
  tasksChanged();
  void act(async () => {
    try {
      return await done;
    } catch (fault) {
      if (mine.signal.aborted) return `Stopped: ${task.text}.`;
      throw fault;
    } finally {
      tasks.delete(task);
      tasksChanged();
    }
  });
  return { text: 'Running in the background. Keep this tab open.' };
}

/** stopAll stops all background tasks. */
export function stopAll(): void {
  for (const task of tasks) task.stop();
}

addEventListener('beforeunload', (event) => {
  if (tasks.size > 0) event.preventDefault(); // the browser asks whether to leave
});

export function Notices() {
  const [notice, change] = useState<Notice>();
  const [warning, setWarning] = useState('');
  const [, redraw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => {
    show = change;
    warnings.show = setWarning;
    tasksChanged = () => redraw(undefined);
  }, []);
  useEffect(() => {
    const timer = setTimeout(() => change(undefined), notice?.action ? 20_000 : notice?.bad ? 12_000 : 5_000);
    return () => clearTimeout(timer);
  }, [notice]);
  return (
    <div class="notices">
      {[...tasks].map((task, i) => (
        <p key={i} class="notice">
          {task.text}
          <button type="button" onClick={task.stop}>
            Stop
          </button>
        </p>
      ))}
      <div role="status">
        {warning && (
          <p class="notice warn">
            Warning: {visible(warning)}.
            <button type="button" onClick={() => setWarning('')}>
              Dismiss
            </button>
          </p>
        )}
        {notice && (
          <p class={notice.bad ? 'notice bad' : 'notice'}>
            {notice.text}
            {notice.action && (
              <button
                type="button"
                onClick={() => {
                  notice.action?.[1]();
                  change(undefined);
                }}
              >
                {notice.action[0]}
              </button>
            )}
          </p>
        )}
      </div>
    </div>
  );
}
