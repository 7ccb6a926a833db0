"""The scripts for MongoDB. They need only its database tools, and no shell of MongoDB's."""

from pyswarm.rules.databases.dumps.scripts import Tools

_LOGIN = r"""
user=$(setting MONGO_INITDB_ROOT_USERNAME)
password=$(setting MONGO_INITDB_ROOT_PASSWORD)
database=$(setting MONGO_INITDB_DATABASE)
port=$(tr '\0' ' ' < /proc/1/cmdline | sed -n 's/.* --port[ =]\([0-9][0-9]*\).*/\1/p')

# Runs mongodump or mongorestore, which read the password from a YAML file.
connect() {
    set -- "$@" --host=127.0.0.1 --port="${port:-27017}"
    if [ -z "$user" ]; then
        "$@"
        return
    fi
    "$@" --username="$user" --authenticationDatabase=admin --config=/dev/fd/3 3<<END
password: |2-
$(printf '%s\n' "$password" | sed 's/^/  /')
END
}
"""

_DESCRIBE = r"""
check_initialized() {
    ! grep -qs -e '--for[k]' /proc/[0-9]*/cmdline || ! is_initializing || fail 'the server is still being initialized'
}
grep -qsx mongod /proc/[0-9]*/comm || fail 'the server is not running'
check_initialized
connect mongodump --db=admin --collection=system.version --archive > /dev/null
check_initialized
mongod --version | sed -n 's/^db version v/version=/p'
printf 'user=%s\nsuperuser=%s\ndatabase=%s\n' "$user" "${user:-root}" "$database"
echo "databases=${database:+$database/}"
"""

# A user that exists is not replaced, so the server's own come first.
_PREPARE = "connect mongorestore --archive --nsInclude='admin.system.*'"

_LOAD = r"""
connect mongorestore --archive --stopOnError --nsExclude='config.*' ${3:+"--nsFrom=$3.*" "--nsTo=$database.*"}
cat > /dev/null
"""

TOOLS = Tools(
    login=_LOGIN,
    describe=_DESCRIBE,
    dump="connect mongodump --archive",
    accounts="connect mongodump --db=admin --archive",
    prepare=_PREPARE,
    load=_LOAD,
    revoke=_PREPARE + " --drop",  # the users are then exactly the server's own
    finish="",
    make_edit=lambda load: None,
)
