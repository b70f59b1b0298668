# For `buf lint proto`, which scripts/test.sh grpc runs. Each exception names its files and its reason.
version: v2
modules:
  - path: .
    # Copies of gRPC's and Google's own files.
    excludes: [grpc]
lint:
  use: [STANDARD]
  ignore_only:
    # The original interface fixes the package `kv` and the service `Kv`, which are in the path of every gRPC call.
    # The other files share that package.
    PACKAGE_DIRECTORY_MATCH: [kv.proto, admin.proto, peer.proto]
    PACKAGE_VERSION_SUFFIX: [kv.proto, admin.proto, peer.proto]
    SERVICE_SUFFIX: [kv.proto]
    # Writes share WriteResponse, the result that replicas keep for a retry. WatchStream carries a Watch.
    # GetPolicy and ChangePolicy both return Policy.
    RPC_REQUEST_RESPONSE_UNIQUE: [kv.proto, admin.proto]
    RPC_REQUEST_STANDARD_NAME: [kv.proto]
    # As above. Also, GetView and ChangeSettings return View and Settings, which other messages contain.
    RPC_RESPONSE_STANDARD_NAME: [kv.proto, admin.proto, peer.proto]
