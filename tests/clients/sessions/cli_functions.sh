# What the days of docker's command line share: a command is printed with its answer.
export LC_ALL=C

d() { # a command, what it says (errors too) and how it ends
    echo "\$ docker $*"
    docker "$@" 2>&1 </dev/null; local code=$?
    [ $code = 0 ] || echo "(exit $code)"
}
quiet() { docker "$@" >/dev/null 2>&1 </dev/null; }
until_() { local n; for n in $(seq 200); do "$@" >/dev/null 2>&1 && return; sleep 0.05; done; echo "(never: $*)"; }
part() { echo; echo "## $*"; }
