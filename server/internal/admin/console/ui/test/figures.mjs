// Measures the console for benchmarks/figures, and writes one row per line as JSON. Usage: node test/figures.mjs PROGRAM FILE
import { writeFileSync } from 'node:fs';
import { openConsole } from './page.mjs';
import login from './steps/login.mjs';
import scale from './steps/scale.mjs';

const [program, file] = process.argv.slice(2);
const test = await openConsole(program);
try {
  await login(test);
  await scale(test);
  writeFileSync(file, test.measured.map((row) => `${JSON.stringify({ row })}\n`).join(''));
} finally {
  await test.close();
}
