# Tests the Go client with the race detector, on real servers and under faults. The Python recipe for gRPC
# meets the same table of network faults, and those for Ruby and C++ a hung node. The Swift, Python, Go and C clients
# run the scenarios of error_scenarios.txt. The README's commands run in a new module. It installs Go.
#
#   scripts/test.sh go [OPTION OF PYTEST…]
#
# `-m "not long"` leaves out the table. `-s` shows its times, and with SHARDKV_MEASURE=1 each must be within 10 s.

provide_go
provide_etcd
provide_server
provide_python
provide_grpc_stubs
provide_grpc_ruby
provide_grpc_example

step "Go: stubs"
check scripts/generate.sh go --check

step "Go: build"
# With -race in every command, gRPC is compiled only once.
go test -race -c -o .build/go/bin/tests shardkv
for program in Tests/Process/{Go/contest,Hosts/load,Recovery/clients/shell}.go; do
    go build -race -o ".build/go/bin/$(basename "$program" .go)" "$program"
done
stubs=.build/tools/grpc-stubs
protoc -I proto --ruby_out=$stubs --grpc_out=$stubs --plugin=protoc-gen-grpc="$(command -v grpc_ruby_plugin)" kv.proto

step "Go and the recipes, on real servers"
export GORACE=halt_on_error=1 no_grpc_proxy=kv.example,127.0.0.1
check "${pytest[@]}" Tests/Process/Go -o "pythonpath=../Support Recovery ../../clients/python/tests" "$@"
finish
