// A broker of the test's own, on ports that the system chooses, and what talks to it beside the browser.
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export async function startBroker(program) {
  const folder = mkdtempSync(join(tmpdir(), 'millrace-console-'));
  const data = join(folder, 'data');
  /** start runs the broker and returns where it listens. */
  const start = async (listen, http) => {
    const broker = spawn(
      program,
      ['serve', '--data', data, '--listen', listen, '--http', http, '--mqtt', '127.0.0.1:0', '--log-level', 'warn'],
      {
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    const ended = new Promise((resolve) => broker.on('exit', resolve));
    return new Promise((resolve, reject) => {
      let said = '';
      broker.stdout.on('data', (text) => {
        said += text;
        const [url] = said.match(/http:\/\/[\d.:]+/) ?? [];
        const [, amqp] = said.match(/listening on ([\d.:]+)/) ?? [];
        if (url && amqp) resolve({ broker, ended, url, amqp });
      });
      ended.then(() => reject(new Error(`the broker has ended: ${said}`)));
    });
  };
  const started = await start('127.0.0.1:0', '127.0.0.1:0');
  const { url, amqp } = started;
  let { broker, ended } = started;

  /** api is a request beside the page, as guest. */
  async function api(method, path, body) {
    const response = await fetch(url + path, {
      method,
      headers: { Authorization: `Basic ${btoa('guest:guest')}` },
      body: body && JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  return {
    url,
    api,
    /** load publishes and consumes until it is stopped; flags are those of 'millrace bench'. */
    load(...flags) {
      const bench = spawn(program, ['bench', '--url', `amqp://guest:guest@${amqp}`, '--duration', '10m', ...flags], {
        stdio: 'ignore',
      });
      const done = new Promise((resolve) => bench.on('exit', resolve));
      return async () => {
        bench.kill('SIGINT');
        await done;
      };
    },
    /** processorTime is what the broker has used, in seconds; 0 where the system does not tell. */
    processorTime() {
      try {
        const fields = readFileSync(`/proc/${broker.pid}/stat`, 'utf8').split(') ')[1].split(' ');
        return (Number(fields[11]) + Number(fields[12])) / 100;
      } catch {
        return 0;
      }
    },
    /** restart ends the broker, does something, and starts it again where it was. */
    async restart(between) {
      broker.kill('SIGTERM');
      await ended;
      await between();
      ({ broker, ended } = await start(amqp, url.replace('http://', '')));
    },
    async stop() {
      const began = performance.now();
      broker.kill('SIGTERM');
      await ended;
      rmSync(folder, { recursive: true, force: true });
      return performance.now() - began;
    },
  };
}
