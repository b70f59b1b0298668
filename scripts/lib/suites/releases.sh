# Checks that the formats of each release are kept: the present program reads its data directories, registry, backup
# and frames, and `buf breaking` compares the .proto files. The releases' files are in Tests/Process/Releases.
#
#   scripts/test.sh releases [OPTION OF PYTEST…]
#   scripts/test.sh releases --record
#
# --record adds the files of the present version, as a step of its release.

provide_etcd
provide_python
provide_server
buf=$PWD/.build/python/bin/buf
if [ "$*" = --record ]; then
    PYTHONPATH=Tests/Support exec .build/python/bin/python -B Tests/Process/Releases/release.py "$buf"
fi
for image in Tests/Process/Releases/*/proto.binpb; do "$buf" breaking proto --against "$image"; done
"${pytest[@]}" Tests/Process/Releases --numprocesses 4 "$@"
