// node-redis, for `measure redis-libraries`.
const { setTimeout: sleep } = require('node:timers/promises');
const { createClient, createCluster } = require('redis');

const [mode, ...ports] = process.argv.slice(2);

async function request(client, key, value) {
  await client.set(key, value, { EX: 600 });
  return (await client.get(key)) === value ? 'ok' : 'a wrong value';
}

async function main() {
  const rootNodes = ports.map((port) => ({ url: `redis://127.0.0.1:${port}` }));
  const client = mode === 'Cluster' ? createCluster({ rootNodes }) : createClient(rootNodes[0]);
  // Without a listener, a broken connection ends the program.
  client.on('error', () => {});
  await client.connect();
  for (let number = 0; ; number++) {
    const attempt = request(client, `node:${mode}:${number % 30}`, `${number}`).catch(String);
    // The library has no timeout for commands.
    const outcome = await Promise.race([attempt, sleep(5000, 'no reply in 5 s')]);
    console.log(`${Date.now()} ${outcome.split('\n')[0]}`);
    await sleep(50);
  }
}

main();
