<?php
// Uses PHP's sessions with their defaults. The arguments are an address, and perhaps a user and a
// token.

ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', $argv[1]);
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
if ($argc > 2) {
    ini_set('memcached.sess_sasl_username', $argv[2]);
    ini_set('memcached.sess_sasl_password', $argv[3]);
}

// A failed read or write is only a warning.
set_error_handler(fn ($level, $message) => throw new Exception($message));

function visit(string $id): int
{
    session_id($id);
    session_start();
    $visits = $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    session_write_close();
    return $visits;
}

$id = bin2hex(random_bytes(13));
$visits = [visit($id), visit($id)];
// A session that has not changed is only touched.
session_start();
session_write_close();
$visits[] = visit($id);
session_start();
session_destroy();
$visits[] = visit($id);
if ($visits !== [1, 2, 3, 1]) {
    throw new Exception('the visits are ' . json_encode($visits));
}
