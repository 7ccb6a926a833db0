# Shell functions for the sessions of Docker's CLI.
export LC_ALL=C

d() { # prints a command, its output and errors, and its exit code
    echo "\$ docker $*"
    docker "$@" 2>&1 </dev/null; local code=$?
    [ $code = 0 ] || echo "(exit $code)"
}
quiet() { docker "$@" >/dev/null 2>&1 </dev/null; }
until_() { local n; for n in $(seq 1200); do "$@" >/dev/null 2>&1 && return; sleep 0.05; done; echo "(never: $*)"; }
part() { echo; echo "## $*"; }
