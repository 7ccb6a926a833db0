#!/bin/sh
# Creates WordPress's database and user.
set -eu
password=$(printf %s "$DB_PASSWORD" | sed "s/['\\]/&&/g")
mariadb --user=mysql <<SQL
CREATE DATABASE IF NOT EXISTS wordpress CHARACTER SET utf8mb4;
GRANT ALL ON wordpress.* TO wordpress@'%' IDENTIFIED BY '$password';
SQL
