internal import KVWire

/// What a call's path names.
enum Endpoint: Hashable {
    /// A method of `kv.Kv` or `kv.AdminService`.
    case store(Method)
    /// `kv.Kv.WatchStream`: the port repeats a Watch with the cursor of each answer.
    case watchStream
    case healthCheck
    case healthWatch
    case reflection

    /// The services by their full names.
    static let services = [
        "kv.Kv", "kv.AdminService", "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ]

    private static let byPath: [String: Endpoint] = {
        var paths: [String: Endpoint] = [
            "/kv.Kv/WatchStream": .watchStream,
            "/grpc.health.v1.Health/Check": .healthCheck,
            "/grpc.health.v1.Health/Watch": .healthWatch,
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": .reflection,
            "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": .reflection,
        ]
        // Servers call each other by their own protocol, and here each call shows its token itself.
        for (method, name) in Method.all where !name.hasPrefix("kv.PeerService.") && method != .authenticate {
            paths["/kv." + name.split(separator: ".").dropFirst().joined(separator: "/")] = .store(method)
        }
        return paths
    }()

    /// Nil for a path that names nothing.
    init?(path: UnsafeRawBufferPointer) {
        guard let endpoint = Self.byPath[String(decoding: path, as: UTF8.self)] else { return nil }
        self = endpoint
    }

    /// What the handler gets for it; nil = the port answers it.
    var method: Method? {
        switch self {
        case .store(let method): method
        case .watchStream: .watch
        case .healthCheck, .healthWatch, .reflection: nil
        }
    }

    /// What a call may hold of its request at a time.
    func maxRequestBytes(_ maxPayloadBytes: Int) -> Int {
        method == nil ? 16 << 10 : maxPayloadBytes
    }
}
