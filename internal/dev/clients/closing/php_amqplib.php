<?php
// Closes in the midst of traffic with php-amqplib: php php_amqplib.php URL
require_once 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Message\AMQPMessage;

const FULL = 200; // messages on their way when a connection closes
const PATIENCE = 10; // seconds that the library waits for an answer

function connect(): array
{
    global $argv;
    $url = parse_url($argv[1]);
    $connection = new AMQPStreamConnection($url['host'], $url['port'], $url['user'], $url['pass'], '/',
        connection_timeout: PATIENCE, read_write_timeout: PATIENCE, channel_rpc_timeout: PATIENCE);
    $channel = $connection->channel();
    [$queue] = $channel->queue_declare('', false, false, true);
    for ($i = 0; $i < FULL; $i++) {
        $channel->basic_publish(new AMQPMessage(str_repeat('x', 1000)), '', $queue);
    }
    return [$connection, $channel, $queue];
}

$situations = [
    'publishing' => function () {
        [$connection] = connect();
        return fn () => $connection->close();
    },
    'consuming' => function () {
        [$connection, $channel, $queue] = connect();
        $seen = 0;
        $channel->basic_consume($queue, callback: function ($message) use (&$seen) {
            if (++$seen % 2) {
                $message->ack();
            }
        });
        while ($seen < FULL / 10) {
            $channel->wait(null, false, PATIENCE);
        }
        return fn () => $connection->close();
    },
    'closing its channel too' => function () {
        [$connection, $channel] = connect();
        return function () use ($connection, $channel) {
            $channel->close();
            $connection->close();
        };
    },
];

$slowest = 0;
for ($turn = 0; $turn < 100; $turn++) {
    $name = array_keys($situations)[$turn % count($situations)];
    $close = $situations[$name]();
    $start = microtime(true);
    try {
        $close();
    } catch (Exception $e) {
        fwrite(STDERR, sprintf("closing %d, while %s: %s\n", $turn + 1, $name, $e));
        exit(1);
    }
    $slowest = max($slowest, microtime(true) - $start);
}
printf("100 closings while %s; the slowest took %.0f ms\n", implode(', ', array_keys($situations)), $slowest * 1000);
