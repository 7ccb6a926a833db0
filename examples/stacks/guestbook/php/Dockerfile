FROM debian-base
# Make php-fpm pass environment variables to its workers, listen on all addresses, and log to standard error.
RUN apt-get install -y --no-install-recommends php-fpm php-mysql && rm -rf /var/cache/apt/archives/*.deb \
    && ln -s /usr/sbin/php-fpm* /usr/local/bin/php-fpm \
    && printf '[www]\nlisten = 9000\nclear_env = no\ncatch_workers_output = yes\n' > "$(echo /etc/php/*/fpm/pool.d)/zz.conf" \
    && mkdir -p /run/php
CMD ["php-fpm", "--nodaemonize", "--force-stderr"]
