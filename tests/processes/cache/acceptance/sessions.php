<?php
// Counts visits in several sessions.

ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', $argv[1]);
ini_set('memcached.sess_lock_expire', '2');
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');

// A failed read or write is only a warning.
set_error_handler(function ($level, $message) use (&$has_failed) {
    $has_failed = true;
    fwrite(STDERR, "$message\n");
});

$saved = array_fill(0, 8, 0);
while (true) {
    $has_failed = false;
    foreach ($saved as $user => $visits) {
        session_id("user$user");
        if (!session_start()) {
            break;
        }
        $found = $_SESSION['visits'] ?? 0;
        if ($found < $visits) {
            throw new Exception("session $user has $found visits, but $visits were saved");
        }
        $_SESSION['visits'] = $found + 1;
        session_write_close();
        if (!$has_failed) {
            $saved[$user] = $found + 1;
        }
    }
    if (!$has_failed) {
        fprintf(STDOUT, "done %d\n", microtime(true) * 1000);
    }
}
