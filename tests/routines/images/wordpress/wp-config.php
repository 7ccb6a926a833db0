<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
    define($name, getenv("WORDPRESS_$name"));
}
$scheme = $_SERVER['HTTP_X_FORWARDED_PROTO'] ?? 'http';
$_SERVER['HTTPS'] = $scheme === 'https' ? 'on' : 'off';
define('WP_HOME', "$scheme://" . ($_SERVER['HTTP_HOST'] ?? 'localhost'));
define('WP_SITEURL', WP_HOME);
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
