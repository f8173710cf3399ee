// Tests the console in a real browser. Usage: node test/browser.mjs PROGRAM [STEPS…]
//
// STEPS are names of files in steps/, or FILE.EXPORT. They run in the order given, on one broker; most need login before them.
// By default all run. Later steps use what earlier ones have created. Each waits for what a user would see.
import { openConsole } from './page.mjs';

/** Each list has a broker of its own. */
const all = [
  [
    'login',
    'queues',
    'waiting',
    'offsets',
    'transactions',
    'bridges',
    'history.beginGrowth',
    'routing',
    'admin',
    'traffic',
    'accessibility',
    'mqtt',
    'amqp1',
    'history.continueGrowth',
    'layout',
    'outages',
    'history',
    'scale',
    'logout',
    'search',
    'timeline',
    'outcomes',
    'erase',
  ],
  ['names', 'forms', 'past'], // without the extreme names of the steps above
  ['login', 'values', 'failures'],
  ['login', 'settings'],
  ['login', 'bridge_changes'],
  ['login', 'plans', 'results', 'scopes'],
  ['login', 'bearings'],
];

const [program, ...chosen] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/browser.mjs PROGRAM [STEPS…]');

for (const names of chosen.length > 0 ? [chosen] : all) {
  const test = await openConsole(program);
  try {
    for (const name of names) {
      const [file, part = 'default'] = name.split('.');
      await (await import(`./steps/${file}.mjs`))[part](test, program);
    }
  } finally {
    await test.close();
  }
}
