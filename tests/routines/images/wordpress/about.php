<?php
// Shows the running version and settings, and the content of each upload, which would take a request each to fetch.
$uploads = [];
foreach (glob('/var/www/html/wp-content/uploads/*/*/*') as $path) {
    $uploads[basename($path)] = file_get_contents($path);
}
header('Content-Type: application/json');
echo json_encode([
    'version' => trim(file_get_contents('/app/VERSION')),
    'greeting' => getenv('GREETING'),
    'upload_limit' => ini_get('upload_max_filesize'),
    'uploads' => (object) $uploads,
]);
