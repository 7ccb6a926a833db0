<?php
define('DB_HOST', 'db');
define('DB_PASSWORD', getenv('DB_PASSWORD'));
define('DB_CHARSET', 'utf8mb4');
define('WP_DEFAULT_THEME', 'twentytwentythree');
// The example answers at any node's address. Give a public site its fixed URL here.
define('WP_HOME', 'http://' . $_SERVER['HTTP_HOST']);
define('WP_SITEURL', WP_HOME);
// Updates come from Debian's packages.
define('WP_HTTP_BLOCK_EXTERNAL', true);
