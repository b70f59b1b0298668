internal import KVWire

/// The gRPC method that a request's `:path` header selects.
enum Endpoint: Hashable {
    /// A method of `kv.Kv` or `kv.AdminService`.
    case store(Method)
    /// `kv.Kv.WatchStream`, which is implemented as a series of Watch requests, each with the previous response's
    /// cursor.
    case watchStream
    case healthCheck
    case healthWatch
    case reflection

    /// The services by their full names.
    static let services = [
        "kv.Kv", "kv.AdminService", "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ]

    /// The most frequent paths come first.
    private static let paths: [(path: [UInt8], endpoint: Endpoint)] = {
        var paths: [(String, Endpoint)] = []
        // Peer methods use only the native protocol. Authenticate is not needed, as each gRPC call carries its token.
        for (method, name) in Method.all where !name.hasPrefix("kv.PeerService.") && method != .authenticate {
            paths.append(("/kv." + name.split(separator: ".").dropFirst().joined(separator: "/"), .store(method)))
        }
        paths += [
            ("/kv.Kv/WatchStream", .watchStream),
            ("/grpc.health.v1.Health/Check", .healthCheck),
            ("/grpc.health.v1.Health/Watch", .healthWatch),
            ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", .reflection),
            ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", .reflection),
        ]
        return paths.map { (Array($0.utf8), $1) }
    }()

    /// Returns nil for an unknown path.
    init?(path: UnsafeRawBufferPointer) {
        guard let index = Self.paths.firstIndex(where: { $0.path.count == path.count && $0.path.elementsEqual(path) })
        else { return nil }
        self = Self.paths[index].endpoint
    }

    /// The method that the node's request handler executes, or nil if the gRPC layer answers the call itself.
    var method: Method? {
        switch self {
        case .store(let method): method
        case .watchStream: .watch
        case .healthCheck, .healthWatch, .reflection: nil
        }
    }

    /// The maximum number of request bytes that a call may buffer.
    func maxRequestBytes(_ maxPayloadBytes: Int) -> Int {
        method == nil ? 16 << 10 : maxPayloadBytes
    }
}
