// Opens 400 channels at once with amqplib, and tells the time that it took: node channels.js URL
const amqplib = require("amqplib");

async function main(url) {
  const connection = await amqplib.connect(url);
  const start = performance.now();
  await Promise.all(Array.from({ length: 400 }, () => connection.createChannel()));
  const took = performance.now() - start;
  await connection.close();
  console.log(`400 channels opened at once in ${took.toFixed()} ms`);
}

main(process.argv[2]).catch((error) => {
  console.error(error);
  process.exit(1);
});
