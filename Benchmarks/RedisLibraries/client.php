<?php
// phpredis, for `measure redis-libraries`. As under PHP-FPM, each request makes a new client, and only persistent
// connections and the cached slots outlive it.
ini_set('redis.clusters.cache_slots', '1');
[$mode, $ports] = [$argv[1], array_map('intval', array_slice($argv, 2))];

function findMaster(array $ports): int {
    foreach ($ports as $port) {
        $options = ['host' => '127.0.0.1', 'port' => $port, 'connectTimeout' => 1];
        try {
            $sentinel = version_compare(phpversion('redis'), '6', '<')
                ? new RedisSentinel(...array_values($options)) : new RedisSentinel($options);
            if ($address = $sentinel->getMasterAddrByName('mymaster')) return (int) $address[1];
        } catch (RedisException) {
            continue;
        }
    }
    throw new RuntimeException('no sentinel answers');
}

function connect(string $mode, array $ports): Redis|RedisCluster {
    if ($mode === 'Cluster') {
        return new RedisCluster(null, array_map(fn ($port) => "127.0.0.1:$port", $ports), 1, 5, true);
    }
    $client = new Redis();
    $client->pconnect('127.0.0.1', $mode === 'Sentinel' ? findMaster($ports) : $ports[0], 1, null, 0, 5);
    return $client;
}

function request(Redis|RedisCluster $client, string $key, string $value): string {
    if (!$client->setex($key, 600, $value)) return 'SET has failed: ' . $client->getLastError();
    return $client->get($key) === $value ? 'ok' : 'a wrong value ' . $client->getLastError();
}

for ($number = 0; ; $number++) {
    try {
        $outcome = @request(connect($mode, $ports), "php:$mode:" . $number % 30, "$number");
    } catch (Exception $error) {
        $outcome = strtok($error->getMessage(), "\n");
    }
    printf("%d %s\n", microtime(true) * 1000, $outcome);
    usleep(50_000);
}
