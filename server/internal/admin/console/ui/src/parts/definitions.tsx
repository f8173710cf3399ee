import { useState } from 'preact/hooks';
import { path } from '../api';
import { useScope } from '../scope';
import { Field } from './dialog';
import { Panel } from './panel';
import { PlanDialog } from './plan';
import { visible } from './text';

/** Definitions exports and imports the definitions file. */
export function Definitions() {
  const [file, setFile] = useState<File>();
  const load = (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    setFile(input.files?.[0]);
    input.value = '';
  };
  return (
    <Panel title="Definitions">
      <p class="text">Users, permissions, policies, queues, exchanges and bindings in one file, in RabbitMQ's format.</p>
      <div class="actions">
        <a class="btn" href="./api/definitions" download="definitions.json">
          Export
        </a>
        <label class="btn">
          Import…
          <input class="hidden" type="file" accept=".json,application/json" onChange={load} />
        </label>
      </div>
      {file && <ImportDialog file={file} onClose={() => setFile(undefined)} />}
    </Panel>
  );
}

/** ImportDialog sends the file unparsed. The virtual host in the page's header does not choose the target. */
function ImportDialog({ file, onClose }: { file: File; onClose: () => void }) {
  const { hosts } = useScope();
  const action = async ({ into }: Record<string, string>) => ({
    method: 'POST',
    path: `/api/definitions${into ? path(into) : ''}`,
    body: await file.text(),
  });
  return (
    <PlanDialog
      title={`Import ${visible(file.name)}`}
      submit="Import"
      action={action}
      live
      done="Definitions imported."
      onClose={onClose}
    >
      <Field label="Import into" name="into" options={[['', 'The virtual hosts that the file names'], ...hosts]} />
    </PlanDialog>
  );
}
