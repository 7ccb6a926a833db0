# debian-base has the packages in packages.txt. As in the official images, each program starts as root and changes user.
FROM debian-base AS nginx
RUN rm /etc/nginx/sites-enabled/default && ln -sf /dev/stderr /var/log/nginx/error.log
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]

FROM debian-base AS release
COPY release /etc/release

FROM release AS php
RUN ln -s /usr/sbin/php-fpm* /usr/local/bin/php-fpm && mkdir -p /run/php \
    && printf '%s\n' '[www]' 'listen = 9000' > "$(echo /etc/php/*/fpm/pool.d)/zz.conf"
STOPSIGNAL SIGQUIT
CMD ["php-fpm", "--nodaemonize", "--force-stderr"]

FROM release AS postgres
ENV PGDATA=/var/lib/postgresql/data
RUN rm -r /var/lib/postgresql/* && groupmod --gid 70 postgres && usermod --uid 70 postgres \
    && install -d -o postgres -m 700 "$PGDATA"
COPY --chmod=755 start-postgres /usr/local/bin/
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
ENTRYPOINT ["start-postgres"]

FROM release AS rabbitmq
ENV HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_LOGS=-
RUN echo '[rabbitmq_management].' > /etc/rabbitmq/enabled_plugins \
    && echo 'loopback_users = none' > /etc/rabbitmq/rabbitmq.conf
COPY --chmod=755 start-rabbitmq /usr/local/bin/
VOLUME /var/lib/rabbitmq
ENTRYPOINT ["start-rabbitmq"]
