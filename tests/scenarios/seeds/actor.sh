#!/bin/sh
# Plays every service. Files in /control steer it, and it appends its starts and signals to /control/events.
# With an argument, it is a probe for `compose exec`.
files=/control/$SERVICE

record() { echo "$SERVICE $1" >> /control/events; }

terminate() {
    record signal
    case $ON_SIGTERM in
        exit) exit 0 ;;
        fail) exit 7 ;;
        linger) sleep 3; record lingered; exit 0 ;;
        ignore) ;;
    esac
}

serve() {
    # A crash loop records nothing, because the number of its starts depends on the clock.
    [ ! -e "$files.crashing" ] || exit 1
    trap terminate TERM
    read -r previous_order < "$files.exit"
    ip -4 -o address | awk '$2 != "lo" {sub("/.*", "", $4); print $4}' >> "$files.addresses"
    [ -e /has-run ] || record container
    touch /has-run
    record start
    [ ! -e "$files.quick" ] || exit 0
    while :; do
        echo "output of $SERVICE."
        # An order is "STEP CODE". It applies to the containers that run when it is written.
        read -r order < "$files.exit"
        [ "$order" = "$previous_order" ] || exit "${order#* }"
        sleep 0.3 & wait $!
    done
}

resolve() {
    for address in $(nslookup -type=a "$1." | awk '/^Name/ {answer = 1} answer && /^Address/ {print $2}'); do
        if grep -qxF "$address" "/control/$1.addresses"; then echo "a container"; else echo "another address"; fi
    done
}

case ${1:-serve} in
    serve) serve ;;
    health) [ ! -e "$files.unhealthy" ] && [ ! -e "$files.crashing" ] ;;
    resolve) resolve "$2" ;;
    checksum) find /mounted -type f -exec cat {} + | md5sum ;;
    leave-child) sleep 600 & ;;
esac
