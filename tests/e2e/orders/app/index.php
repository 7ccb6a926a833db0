<?php
// POST stores an order as a row, a queued message and an upload. GET lists all that is stored.

function rabbitmq(string $method, string $path, array $body) {
    $context = stream_context_create(['http' => [
        'method' => $method,
        'header' => ['Content-Type: application/json', 'Authorization: Basic ' . base64_encode('guest:guest')],
        'content' => json_encode($body),
    ]]);
    return json_decode(file_get_contents("http://queue:15672/api/$path", false, $context), true);
}

set_error_handler(function (int $level, string $message) {
    http_response_code(500);
    exit($message);
});
$db = pg_connect('host=db user=postgres password=example sslmode=verify-full sslrootcert=/etc/db.crt');

if ($_SERVER['REQUEST_METHOD'] === 'POST') {
    $name = basename($_FILES['order']['name']);
    pg_query_params($db, 'INSERT INTO orders (name) VALUES ($1)', [$name]);
    rabbitmq('PUT', 'queues/%2F/orders', ['durable' => true]);
    rabbitmq('POST', 'exchanges/%2F/amq.default/publish', [
        'routing_key' => 'orders',
        'properties' => ['delivery_mode' => 2],
        'payload' => $name,
        'payload_encoding' => 'string',
    ]);
    move_uploaded_file($_FILES['order']['tmp_name'], "/srv/uploads/$name");
    exit;
}

$messages = rabbitmq('POST', 'queues/%2F/orders/get', [
    'count' => 100,
    'ackmode' => 'ack_requeue_true',
    'encoding' => 'auto',
]);
echo json_encode([
    'steps' => pg_fetch_all_columns(pg_query($db, 'SELECT name FROM steps ORDER BY id')),
    'rows' => pg_fetch_all_columns(pg_query($db, 'SELECT name FROM orders ORDER BY id')),
    'messages' => array_column($messages, 'payload'),
]);
