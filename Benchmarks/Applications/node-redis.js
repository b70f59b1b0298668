// node-redis, which has no timeout for commands. ../measure/application_clients.py describes the arguments and the
// output.
const { setTimeout: sleep } = require('node:timers/promises');
const { createClient, createCluster } = require('redis');

const [mode, prefix, ...addresses] = process.argv.slice(2);
const password = process.env.SHARDKV_TOKEN;

function create() {
  if (mode === 'balancer') return createClient({ url: `redis://${addresses[0]}`, password });
  // If a root node has no `socket` of its own, 4.6.14 turns reconnecting off in the defaults.
  const rootNodes = addresses.map((address) => ({ url: `rediss://${address}`, socket: { tls: true } }));
  return createCluster({ rootNodes, defaults: { password, socket: { tls: true } } });
}

function report(...words) {
  console.log([Date.now(), ...words].join(' '));
}

async function main() {
  const client = create();
  // Without a listener, a broken connection ends the program.
  client.on('error', () => {});
  await client.connect();
  for (let number = 1, acknowledged = 0; ; number++) {
    const key = prefix + Math.floor(acknowledged / 2);
    try {
      await client.set(key, `${number}`);
      acknowledged++;
      report('set', key, number);
      report('get', key, await client.get(key));
    } catch (error) {
      report('failed', error);
    }
    await sleep(50);
  }
}

main();
