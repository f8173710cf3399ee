// Tests the console in a real browser. Usage: node test/browser.mjs PROGRAM
//
// The steps run in order on one broker, and later ones use what earlier ones have created. Each waits for what a user would see.
import { openConsole } from './page.mjs';
import accessibility from './steps/accessibility.mjs';
import admin from './steps/admin.mjs';
import amqp1 from './steps/amqp1.mjs';
import bridges from './steps/bridges.mjs';
import erase from './steps/erase.mjs';
import forms from './steps/forms.mjs';
import history, { beginGrowth, continueGrowth } from './steps/history.mjs';
import layout from './steps/layout.mjs';
import login from './steps/login.mjs';
import logout from './steps/logout.mjs';
import mqtt from './steps/mqtt.mjs';
import names from './steps/names.mjs';
import offsets from './steps/offsets.mjs';
import outages from './steps/outages.mjs';
import outcomes from './steps/outcomes.mjs';
import past from './steps/past.mjs';
import queues from './steps/queues.mjs';
import routing from './steps/routing.mjs';
import scale from './steps/scale.mjs';
import search from './steps/search.mjs';
import timeline from './steps/timeline.mjs';
import traffic from './steps/traffic.mjs';
import transactions from './steps/transactions.mjs';
import waiting from './steps/waiting.mjs';

const [program] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/browser.mjs PROGRAM');

const test = await openConsole(program);
try {
  await login(test);
  await queues(test);
  await waiting(test);
  await offsets(test);
  await transactions(test);
  await bridges(test);
  await beginGrowth(test);
  await routing(test);
  await admin(test);
  await traffic(test);
  await accessibility(test);
  await mqtt(test);
  await amqp1(test);
  await continueGrowth(test);
  await layout(test);
  await outages(test);
  await history(test);
  await scale(test);
  await logout(test);
  await search(test, program);
  await timeline(test, program);
  await outcomes(test, program);
  await erase(test, program);
} finally {
  await test.close();
}

const fresh = await openConsole(program); // without the extreme names of the steps above
try {
  await names(fresh);
  await forms(fresh);
  await past(fresh);
} finally {
  await fresh.close();
}
