// A private broker on free ports, and access to it from outside the browser.
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';

/** pathPrefix makes every step fail if the console uses an absolute URL. */
const pathPrefix = '/mq';

/** startCluster starts three nodes, and returns one that does not lead. Its stop ends them all. */
export async function startCluster(program, flags = []) {
  const folder = mkdtempSync(join(tmpdir(), 'millrace-cluster-'));
  const secret = join(folder, 'secret');
  writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
  const probe = createServer().listen(0, '127.0.0.1');
  await once(probe, 'listening');
  const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
  const peers = hosts.map((host) => `${host}:${probe.address().port}`).join();
  await once(probe.close(), 'close');
  const nodes = await Promise.all(
    hosts.map((host) =>
      startBroker(program, [
        '--cluster-peers',
        peers,
        '--node-name',
        host,
        '--cluster-secret-file',
        secret,
        '--max-message-size',
        '128MiB',
        ...flags,
      ]),
    ),
  );
  const stop = async () => {
    const times = await Promise.all(nodes.map((node) => node.stop()));
    rmSync(folder, { recursive: true });
    return Math.max(...times);
  };
  const is = async (node, what) => (await fetch(`${node.url}/health/${what}`)).ok;
  for (let tries = 0; tries < 600; tries++, await pause(100))
    for (const node of nodes) if ((await is(node, 'ready')) && !(await is(node, 'leader'))) return { ...node, stop };
  await stop();
  throw new Error('the cluster has no leader');
}

export async function startBroker(program, flags = []) {
  const folder = mkdtempSync(join(tmpdir(), 'millrace-console-'));
  const data = join(folder, 'data');
  /** start runs the broker and returns where it listens. */
  const start = async (listen, http) => {
    const broker = spawn(
      program,
      [
        'serve',
        '--data',
        data,
        '--listen',
        listen,
        '--http',
        http,
        '--mqtt',
        '127.0.0.1:0',
        '--http-path-prefix',
        pathPrefix,
        '--log-level',
        flags.length ? 'error' : 'warn',
        ...flags,
      ],
      {
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    const ended = new Promise((resolve) => broker.on('exit', resolve));
    return new Promise((resolve, reject) => {
      let said = '';
      broker.stdout.on('data', (text) => {
        said += text;
        const [, httpAddress] = said.match(/http:\/\/([\d.:]+)/) ?? [];
        const [, amqp] = said.match(/listening on ([\d.:]+)/) ?? [];
        if (httpAddress && amqp) resolve({ broker, ended, httpAddress, amqp });
      });
      ended.then(() => reject(new Error(`the broker exited: ${said}`)));
    });
  };
  const started = await start('127.0.0.1:0', '127.0.0.1:0');
  const { httpAddress, amqp } = started;
  const url = `http://${httpAddress}${pathPrefix}`;
  let { broker, ended } = started;

  /** api calls the management API. */
  async function api(method, path, body, login = 'guest:guest') {
    const response = await fetch(url + path, {
      method,
      headers: { Authorization: `Basic ${btoa(login)}` },
      body: body && JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  return {
    url,
    amqp,
    api,
    /** bench runs 'millrace bench' to its end. */
    bench: (...flags) => promisify(execFile)(program, ['bench', '--url', `amqp://guest:guest@${amqp}`, ...flags]),
    mqttPort: async () => (await api('GET', '/api/overview')).listeners.find(({ protocol }) => protocol === 'mqtt').port,
    /** publish sends persistent messages in the virtual host /, and waits until each is confirmed. */
    async publish(exchange, key, count) {
      const message = { properties: { delivery_mode: 2 }, routing_key: key, payload: 'test', payload_encoding: 'string' };
      for (let left = count; left > 0; left -= 20) {
        const send = () => api('POST', `/api/exchanges/%2F/${exchange || 'amq.default'}/publish`, message);
        await Promise.all(Array.from({ length: Math.min(left, 20) }, send));
      }
    },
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
    /** processorTime returns the broker's CPU time in seconds, or 0 without /proc. */
    processorTime() {
      try {
        const fields = readFileSync(`/proc/${broker.pid}/stat`, 'utf8').split(') ')[1].split(' ');
        return (Number(fields[11]) + Number(fields[12])) / 100;
      } catch {
        return 0;
      }
    },
    /** restart stops the broker, calls between, and starts it again on the same ports. */
    async restart(between) {
      broker.kill('SIGTERM');
      await ended;
      await between();
      ({ broker, ended } = await start(amqp, httpAddress));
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
