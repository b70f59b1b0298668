<?php
// phpredis. As under PHP-FPM, each request makes a new client, and only persistent connections and the cached slots
// outlive it. ../measure/application_clients.py describes the arguments and the output.
ini_set('redis.clusters.cache_slots', '1');
[$mode, $prefix, $addresses] = [$argv[1], $argv[2], array_slice($argv, 3)];
define('TOKEN', getenv('SHARDKV_TOKEN'));

function findMaster(array $addresses): array {
    foreach ($addresses as $address) {
        [$host, $port] = explode(':', $address);
        $options = [
            'host' => "tls://$host", 'port' => (int) $port, 'connectTimeout' => 1, 'persistent' => 'sentinel',
            'retryInterval' => 0, 'readTimeout' => 5, 'auth' => TOKEN,
        ];
        try {
            $sentinel = version_compare(phpversion('redis'), '6', '<')
                ? new RedisSentinel(...array_values($options)) : new RedisSentinel($options);
            if ($master = $sentinel->getMasterAddrByName('db0')) return ["tls://$master[0]", $master[1]];
        } catch (RedisException) {
            continue;
        }
    }
    throw new RuntimeException('no sentinel answers');
}

function connect(string $mode, array $addresses): Redis|RedisCluster {
    if ($mode === 'Cluster') return new RedisCluster(null, $addresses, 1, 5, true, TOKEN, ['verify_peer' => true]);
    [$host, $port] = $mode === 'Sentinel' ? findMaster($addresses) : explode(':', $addresses[0]);
    $client = new Redis();
    $client->pconnect($host, (int) $port, 1, null, 0, 5, ['auth' => TOKEN]);
    return $client;
}

function report(string $text): void {
    printf("%d %s\n", microtime(true) * 1000, $text);
}

error_reporting(E_ERROR);
for ($number = 1, $acknowledged = 0; ; $number++) {
    $key = $prefix . intdiv($acknowledged, 2);
    try {
        $client = connect($mode, $addresses);
        if (!$client->set($key, "$number")) throw new RuntimeException("SET: {$client->getLastError()}");
        $acknowledged++;
        report("set $key $number");
        $client->clearLastError();
        $value = $client->get($key);
        if ($value === false && $client->getLastError()) throw new RuntimeException("GET: {$client->getLastError()}");
        report("get $key $value");
    } catch (Exception $error) {
        report("failed {$error->getMessage()}");
    }
    unset($client, $error);
    usleep(50_000);
}
