# Runs as root on a server, for `pyswarm init`, `node add` and `backup`. The client sends it with each session,
# and calls `probe`, `provision` or `backup`. It needs only bash and what every Debian system has.
set -u
export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
unset LANGUAGE # ufw would translate its output despite LC_ALL
umask 022
cd /
home=/usr/lib/pyswarm
state=${PYSWARM_STATE_DIR:-/var/lib/pyswarm}

# Prints the path of the installed pyswarm, if there is one.
installed() { command -v pyswarm || command -v /opt/pyswarm/bin/pyswarm || command -v $home/bin/pyswarm; }

# Prints the wheel that the current version in $home was built from, if there is one. It needs no working Python.
installed_wheel() { ls "$(readlink -m $home/bin/python/../..)"/pyswarm-*.whl 2> /dev/null; }

# refuses_input PROGRAM: succeeds if the INPUT chain of iptables or ip6tables refuses all that it does not list.
refuses_input() { "$1" -w -S INPUT 2> /dev/null | grep -qE '^-(P INPUT DROP|A INPUT -j (DROP|REJECT)( .*)?)$'; }

# Prints the active firewall, if it is one that pyswarm can configure.
firewall() {
    if ufw status 2> /dev/null | grep -q '^Status: active'; then
        echo ufw
    elif firewall-cmd --state > /dev/null 2>&1; then
        echo firewalld
    elif refuses_input iptables || refuses_input ip6tables; then
        echo iptables
    fi
}

# Prints the firewalld zones in which a packet can arrive: the default zone, and those with an interface or a source.
firewalld_zones() {
    { firewall-cmd --get-default-zone && firewall-cmd --get-active-zones; } | awk '/^[^ ]/ { print $1 }' | sort -u | xargs
}

# ------------------------------------------------------------------------------ probe

fact() { printf 'pyswarm-fact %s %s\n' "$1" "$2"; }

probe_firewall() {
    local active
    active=$(firewall)
    fact firewall "$active"
    [ "$active" != firewalld ] || fact zones "$(firewalld_zones)"
    [ "$active" = iptables ] || return 0
    ! refuses_input iptables || fact iptables "iptables $(grep -ls '^\*filter' /etc/iptables/rules.v4)"
    ! refuses_input ip6tables || fact iptables "ip6tables $(grep -ls '^\*filter' /etc/iptables/rules.v6)"
}

probe_program() {
    local program version
    program=$(installed) || return 0
    program=$(readlink -f "$program")
    fact program "$program"
    version=$("$program" --version 2> /dev/null) || fact broken yes
    if [[ $program == $home/* ]]; then
        [ -n "$version" ] || version=$(installed_wheel | sed 's/.*pyswarm-\([^-]*\)-.*/\1/')
        $home/bin/python -m pyswarm.self_update check 2> /dev/null || fact broken yes
    fi
    fact version "$version"
}

# probe [HOST:PORT...]: prints facts about this machine, and whether it reaches the addresses. Changes nothing.
probe() {
    local address place error
    # An earlier run may have lost its connection and still be running.
    [ ! -e /run/pyswarm-install.lock ] || flock /run/pyswarm-install.lock true
    fact system "$(. /etc/os-release && echo "${ID:-} ${VERSION_ID:-}")"
    fact like "$(. /etc/os-release && echo "${ID_LIKE:-}")"
    error=$(check_privileges 2>&1) || fact unprivileged "$error" # server.py appends that function
    fact apt "$(command -v apt-get)"
    fact machine "$(uname -m)"
    for place in $home "$state"; do
        while [ ! -d "$place" ]; do place=$(dirname "$place"); done
        fact free "$(df --output=avail -B1 "$place" | tail -n 1) $place"
    done
    fact listening "$(cat /proc/net/tcp /proc/net/tcp6 2> /dev/null | awk '$4 == "0A" { printf "%s ", $2 }')"
    probe_firewall
    probe_program
    [ ! -e "$state/node.json" ] || fact node "$(tr -d '\n' < "$state/node.json")"
    for address in "$@"; do
        error=$(timeout 5 bash -c ': <> "/dev/tcp/${1//[][]/}/$2"' bash "${address%:*}" "${address##*:}" 2>&1)
        case $? in
            0) ;;
            124) fact unreachable "$address no answer" ;;
            *) fact unreachable "$address ${error##*: }" ;;
        esac
    done
}

# ------------------------------------------------------------------------------ provision

step() { (echo "pyswarm-step $*") 2> /dev/null || true; }

# Runs a command with its output in the log, so that it continues when the connection is lost. Exits if it fails.
must() {
    "$@" > "$work/log" 2>&1 8<&- 9>&- || {
        tail -n 25 "$work/log" >&2
        exit 1
    }
}

# Like `must`, but then shows the command's error output as steps. Its standard output, which has tokens, is dropped.
relay_warnings() {
    must sh -c 'exec "$@" > /dev/null' sh "$@"
    sed 's/^/pyswarm-step /' "$work/log" 2> /dev/null || true
}

# Registers a command that undoes a change. After a failure, these commands run in reverse order.
on_failure() { undo=("$(printf '%q ' "$@")" "${undo[@]}"); }

# Runs when `provision` exits: undoes the changes if it failed, and deletes the temporary files.
finish() {
    local code=$? command
    # A machine that has become a node keeps its installation, whatever failed afterwards.
    if [ $code != 0 ] && [ ${#undo[@]} != 0 ] && [ ! -e "$state/node.json" ]; then
        step "Undoing the changes"
        for command in "${undo[@]}"; do
            eval "$command" > /dev/null 2>&1 9>&- || echo "could not undo a change: $command" >&2
        done
    fi
    rm -rf "$work"
}

package_list() { dpkg-query -W -f '${db:Status-Status} ${Package}\n' | awk '$1 != "not-installed" { print $2 }' | sort -u; }

apt_is_busy() { lslocks --noheadings --notruncate --output PATH 2> /dev/null | grep -qE '^/var/(lib|cache)/(apt|dpkg)/'; }

# A new server usually runs cloud-init or unattended-upgrades in its first minutes, and they hold apt's locks.
wait_for_apt() {
    local deadline=$((SECONDS + 600))
    apt_is_busy || return 0
    step "Waiting for another package installation to finish"
    while apt_is_busy && [ $SECONDS -lt $deadline ]; do sleep 1; done
}

install_packages() {
    local missing code added service drop_in
    missing=$(bash "$work/install-deps.sh" --missing)
    [ -n "$missing" ] || return 0
    wait_for_apt
    step "Installing packages: $missing"
    for service in etcd haproxy; do
        drop_in=/etc/systemd/system/$service.service.d/pyswarm.conf
        [ -e "${drop_in%/*}" ] || on_failure rm -rf "${drop_in%/*}"
        [ -e $drop_in ] || on_failure rm -f $drop_in
    done
    package_list > "$work/before"
    # The hook lists what this apt installs. What another one installs meanwhile, such as a kernel, must not be undone.
    touch "$work/unpacked"
    cat > "$work/apt.conf" <<END
DPkg::Pre-Install-Pkgs { "xargs -r -I DEB dpkg-deb --field DEB Package >> $work/unpacked"; };
END
    (must env APT_CONFIG="$work/apt.conf" bash "$work/install-deps.sh")
    code=$?
    mapfile -t added < <(sort -u "$work/unpacked" | comm -23 - "$work/before")
    [ ${#added[@]} = 0 ] || on_failure env DEBIAN_FRONTEND=noninteractive dpkg --purge "${added[@]}"
    [ $code = 0 ] || exit 1
}

# receive DIRECTORY: unpacks the client's next archive, a line with its size and then the tar file (see payload.py).
receive() {
    local size
    read -r -t 3600 -u 8 size || exit 1
    head -c "$size" <&8 > "$work/archive"
    [ "$(stat -c %s "$work/archive")" = "$size" ] || exit 1
    must tar -x --no-same-owner -f "$work/archive" -C "$1"
}

# Builds a new version beside the existing ones, and switches to it once that has succeeded. Without a wheel from the
# client, it is the installed version again.
install_program() {
    local wheel previous bootstrap
    wheel=$(ls "$work"/pyswarm-*.whl 2> /dev/null || installed_wheel)
    [ -n "$wheel" ] || { echo "cannot repair this version: install its Debian package" >&2 && exit 1; }
    [ -e $home ] || on_failure rm -rf $home
    step "Downloading Python and the libraries"
    must /usr/bin/python3 -m venv "$work/tools"
    bootstrap=(env PYTHONPATH="$wheel" "$work/tools/bin/python" -m pyswarm.bootstrap)
    must sh -c 'exec "$@" > "$0"' "$work/missing" "${bootstrap[@]}" download $home/downloads
    if [ -s "$work/missing" ]; then
        step "$(tail -n 1 "$work/log")" # the reason
        echo "pyswarm-missing $(paste -sd, "$work/missing")"
        receive $home/downloads
    fi
    step "Installing pyswarm in $home"
    must "${bootstrap[@]}" build $home/downloads $home "$work/new"
    ! previous=$(readlink $home/bin/python) || on_failure ln -sfn "$previous" $home/bin/python
    must "$work/new/bin/python" -m pyswarm.self_update activate
    link $home/bin/pyswarm /usr/local/bin/pyswarm
    # `docker -H ssh://...` runs `docker system dial-stdio` here. The script defers to a Docker that is installed later.
    command -v docker > /dev/null || link $home/bin/docker /usr/local/bin/docker
    sync -f /usr/local/bin
}

# link TARGET NAME: creates a symbolic link, unless NAME exists. A link to a deleted installation is replaced.
link() {
    [ ! -e "$2" ] || return 0
    must ln -sfn "$1" "$2"
    on_failure rm "$2"
}

# Each line of the file `firewall` has three commands: one checks for a rule, one adds it, one deletes it.
open_firewall() {
    local check add delete announced=""
    while IFS=$'\t' read -r check add delete; do
        sh -c "$check" < /dev/null > /dev/null 2>&1 && continue
        [ -n "$announced" ] || step "Adding firewall rules"
        announced=yes
        must sh -c "$add" < /dev/null
        on_failure sh -c "$delete"
    done < "$work/firewall"
}

# grant_access LOGIN: lets the login use the manager's socket without sudo.
grant_access() {
    getent group pyswarm > /dev/null || { must groupadd --system pyswarm && on_failure groupdel pyswarm; }
    [ "$1" != root ] && [[ " $(id -nG "$1") " != *" pyswarm "* ]] || return 0
    step "Adding $1 to the group pyswarm, whose members administer the cluster"
    must gpasswd --add "$1" pyswarm
    on_failure gpasswd --delete "$1" pyswarm
}

# provision LOGIN TITLE ARGUMENT...: installs what is missing, then runs `pyswarm ARGUMENT...`.
# Standard input has one line for that command, then an archive of the files (see `receive`).
# Nothing changes until all of it has arrived. From then on, this either succeeds or undoes its changes, even if the
# connection is lost.
provision() {
    local login=$1 title=$2 input program
    shift 2
    trap : HUP PIPE
    exec 9> /run/pyswarm-install.lock
    flock 9
    undo=()
    rm -rf /usr/lib/.pyswarm-install.* # left by a power cut
    work=$(mktemp -d /usr/lib/.pyswarm-install.XXXXXX) || exit 1
    trap finish EXIT
    IFS= read -r input
    exec 8<&0 < /dev/null # only `receive` reads the rest
    receive "$work"
    install_packages
    program=$(installed)
    [ ! -e "$work/install" ] || { install_program && program=$home/bin/pyswarm; }
    open_firewall
    grant_access "$login"
    [ -z "$title" ] || step "$title"
    PYSWARM_NO_PATHS=1 relay_warnings "$program" "$@" < <(printf '%s\n' "$input")
    [ ! -e "$work/install" ] || must $home/bin/python -m pyswarm.self_update finish
}

# ------------------------------------------------------------------------------ backup

# backup FLAG...: prints a backup of the cluster in base64. Standard input has the passphrase, or an empty line.
backup() {
    local passphrase
    set -o pipefail
    trap : HUP PIPE
    IFS= read -r passphrase
    work=$(mktemp -d /var/tmp/pyswarm-backup.XXXXXX) || exit 1
    trap 'rm -rf "$work"' EXIT
    [ -z "$passphrase" ] || set -- "$@" --passphrase-file /dev/stdin
    if ! (must "$(installed)" backup "$work/backup" "$@" < <(printf '%s\n' "$passphrase")); then
        [ -f "$work/backup" ] || exit 1 # an incomplete backup is still worth having
        sed -n '/^Error: /,$s/^/pyswarm-error /p' "$work/log"
    fi
    base64 -w 65536 "$work/backup" | sed 's/^/pyswarm-data /'
}

list_backups() { "$(installed)" backup --list "$@"; }
