# Tests the gRPC port with third-party programs: grpcio, the C++ stubs of Debian, h2load, and the examples of
# docs/grpc.md. It also runs `buf lint` on proto/.
#
#   scripts/test.sh grpc [--short | --rest | --restart]
#
# --short runs only test_grpc.py, which needs no C++ compiler, and --rest runs only the other files.
# --restart holds the example's locks through a rolling restart instead.

files=(Tests/Process/GRPC/test_*.py)
case "$*" in
"") ;;
--short) files=(test_grpc.py) ;;
--restart) files=(rolling_restart.py) ;;
--rest) mapfile -t files < <(printf '%s\n' "${files[@]}" | grep -v /test_grpc.py) ;;
*) refuse_arguments "$@" ;;
esac
install_missing h2load:nghttp2-client
provide_server
provide_grpc_python
[[ $* == --short || $* == --restart ]] || provide_grpc_example

environment=$PWD/.build/tools/grpc-python
"$environment/bin/buf" lint proto

# Generates the stubs as docs/grpc.md describes.
stubs=.build/tools/grpc-stubs
mkdir -p "$stubs"
"$environment/bin/python" -m grpc_tools.protoc -I proto --python_out="$stubs" --grpc_python_out="$stubs" \
    kv.proto admin.proto
mapfile -t modules < <(basename -s .py "${files[@]}")
PYTHONPATH=$stubs:Tests/Process/GRPC:Tests/Support:examples/grpc "$environment/bin/python" -B -m unittest "${modules[@]}"
