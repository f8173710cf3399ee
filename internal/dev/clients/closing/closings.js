// What the JavaScript programs beside this file share: node PROGRAM.js URL …

// patience is how long one close may take, in milliseconds.
const patience = 10000;

// closings goes through the situations in turns until there were a hundred. A
// situation prepares a connection and gives the function that closes it; fail is
// for error events.
exports.closings = async function (situations) {
  const url = process.argv[2];
  const names = Object.keys(situations);
  let slowest = 0;
  for (let round = 0; round < 100; round++) {
    const name = names[round % names.length];
    const giveUp = (error) => {
      console.error(`closing ${round + 1}, while ${name}: ${error}`);
      process.exit(1);
    };
    const close = await situations[name](url, giveUp);
    const timer = setTimeout(() => giveUp(`hangs for ${patience} ms`), patience);
    const start = performance.now();
    await Promise.resolve(close()).catch(giveUp);
    slowest = Math.max(slowest, performance.now() - start);
    clearTimeout(timer);
  }
  console.log(`100 closings while ${names.join(", ")}; the slowest took ${slowest.toFixed()} ms`);
  process.exit();
};

// full is how many messages are on their way when a connection closes.
exports.full = 200;
