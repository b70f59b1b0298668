# Tests the gRPC port with third-party programs: grpcio, the C++ stubs of Debian, h2load, and the examples of
# docs/guides/grpc.md.
#
#   scripts/test.sh grpc [OPTION OF PYTEST…]
#
# `-m "not long"` selects the tests of CI.

install_missing
install_optional h2load:nghttp2-client || true
provide_server
provide_python
provide_grpc_stubs
provide_grpc_example
PYTHONPATH=$grpc_python_path "${pytest[@]}" Tests/Process/GRPC "$@"
