// Notices at the bottom of the page: results of actions, and the progress of background tasks.
import { useEffect, useReducer, useState } from 'preact/hooks';
import { reason, warnings } from '../api';
import { refresh } from '../live';
import { visible } from './text';

export interface Notice {
  text: string;
  about?: string; // the action and its place, since the notice outlives its page
  bad?: boolean;
  stays?: boolean; // until it is dismissed
  actions?: [label: string, does: () => void][];
}

let show = (_: Notice | undefined) => {};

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
  stop: () => Promise<void>;
}

const tasks = new Set<Task>();
let tasksChanged = () => {};

/** addTask shows a background task, with a button that stops it. */
export function addTask(text: string, stop: () => Promise<void>) {
  const task = { text, stop: () => stop().catch((fault) => notify({ text: `Cannot stop: ${reason(fault)}`, bad: true })) };
  tasks.add(task);
  tasksChanged();
  return {
    tell(progress: string) {
      task.text = progress;
      tasksChanged();
    },
    end() {
      tasks.delete(task);
      tasksChanged();
    },
  };
}

/** soon is the time in ms after which a task goes on in the background. */
export const soon = 1000;

type Long = (signal: AbortSignal, tell: (text: string) => void) => Promise<Notice>;

/** run starts a task. If it takes longer than a second, it continues in the background with a notice that can stop it. */
export async function run(does: Long): Promise<Notice> {
  const mine = new AbortController();
  let progress = '…';
  let task: ReturnType<typeof addTask> | undefined;
  const done = does(mine.signal, (text) => {
    progress = text;
    task?.tell(text);
  });
  const early = await Promise.race([done, new Promise<undefined>((resolve) => setTimeout(resolve, soon))]);
  if (early) return early;
  task = addTask(progress, async () => mine.abort());
  void act(() => done.catch((fault) => (mine.signal.aborted ? 'Stopped.' : Promise.reject(fault))).finally(task.end));
  return { text: 'Running in the background. Keep this tab open.' };
}

/** stopAll stops all background tasks, and removes the notice. It needs the session, so it comes before a logout. */
export async function stopAll(): Promise<void> {
  await Promise.all([...tasks].map((task) => task.stop()));
  show(undefined);
}

addEventListener('beforeunload', (event) => {
  if (tasks.size > 0) event.preventDefault(); // the browser asks whether to leave
});

export function Notices() {
  const [notice, change] = useState<Notice>();
  const actions = [...(notice?.actions ?? [])];
  if (notice?.stays) actions.push(['Dismiss', () => {}]);
  const [warning, setWarning] = useState('');
  const [, redraw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => {
    show = change;
    warnings.show = setWarning;
    tasksChanged = () => redraw(undefined);
  }, []);
  useEffect(() => {
    if (notice?.stays) return;
    const timer = setTimeout(() => change(undefined), actions.length > 0 ? 20_000 : notice?.bad ? 12_000 : 5_000);
    return () => clearTimeout(timer);
  }, [notice]);
  return (
    <div class="notices">
      {[...tasks].map((task, i) => (
        <p key={i} class="notice">
          {visible(task.text)}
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
            {actions.map(([label, does]) => (
              <button
                key={label}
                type="button"
                onClick={() => {
                  change(undefined);
                  does();
                }}
              >
                {label}
              </button>
            ))}
            {notice.about && <small>{notice.about}</small>}
          </p>
        )}
      </div>
    </div>
  );
}
