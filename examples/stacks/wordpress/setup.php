<?php
// Creates WordPress's tables and the user `admin`, unless they exist.
define('WP_INSTALLING', true);
$_SERVER['HTTP_HOST'] = 'localhost';

// Replaces WordPress's welcome message, because the image has no mail server.
function wp_new_blog_notification() {}

require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

if (!is_blog_installed()) {
    wp_install(getenv('SITE_TITLE'), 'admin', getenv('ADMIN_EMAIL'), false, '', wp_slash(getenv('ADMIN_PASSWORD')));
}
echo "WordPress is installed\n";
