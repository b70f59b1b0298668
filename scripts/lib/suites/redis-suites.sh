# Runs Redis' own Tcl suite and the tests of redis-py against the Redis port of a three-node cluster.
#
#   scripts/test.sh redis-suites [--short] [tcl | redis-py | FILE…]     (FILE as in type/hash or test_lock)
#
# --short leaves out the stress tests.
# The suites come from Debian 12's source package and from PyPI. Tests/Process/Redis/suites/skipped.toml gives the
# reason for each case that does not apply. Logs, and the outcome of every case, go to .build/redis-suites.

install_missing tclsh:tcl
provide_etcd
provide_server
folder=$PWD/.build/redis-suites
mkdir -p "$folder"

if [ ! -d "$folder/redis" ]; then (
    # A source list of its own leaves the system's apt configuration alone.
    cd "$folder"
    mkdir -p lists/partial
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    [ -f $keyring ] || fail "Debian's signing keys are missing: apt-get install debian-archive-keyring"
    echo "deb-src [signed-by=$keyring] http://deb.debian.org/debian bookworm main" >sources.list
    apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD")
    "${apt[@]}" update
    "${apt[@]}" source --download-only redis
    tar -xf redis_7.0.*.orig.tar.gz
    mv redis-7.0.*/ redis
) fi

if [ ! -d "$folder/redis-py" ]; then (
    cd "$folder"
    python3 -m venv python
    pip=(python/bin/pip --quiet --disable-pip-version-check)
    "${pip[@]}" install --constraint "$repository/Tests/requirements/core.txt" \
        pytest pytest-asyncio pytest-timeout==2.4.0
    "${pip[@]}" download --no-deps --no-binary redis redis==8.2.1
    tar -xf redis-8.2.1.tar.gz
    mv redis-8.2.1 redis-py
) fi

PYTHONPATH=Tests/Support:$folder/redis-py \
    "$folder/python/bin/python" Tests/Process/Redis/suites/run.py "$folder" "$@"
