# One image for all four services, so that there is only one to build and to copy between nodes.
FROM debian-base
COPY --chmod=755 start-mariadb /usr/local/bin/
RUN --mount=source=packages.txt,target=/packages.txt \
    xargs apt-get install -y --no-install-recommends < /packages.txt \
    && rm -f /var/cache/apt/archives/*.deb /etc/nginx/sites-enabled/default \
    && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log \
    && ln -s /usr/sbin/php-fpm* /usr/local/bin/php-fpm \
    && printf '%s\n' '[global]' 'error_log = /dev/null' '[www]' 'listen = 9000' 'clear_env = no' \
        > "$(echo /etc/php/*/fpm/pool.d)/zz.conf" \
    && useradd -r -d /var/lib/mysql mysql \
    && install -d -o mysql /run/mysqld && install -d -o www-data /run/php
