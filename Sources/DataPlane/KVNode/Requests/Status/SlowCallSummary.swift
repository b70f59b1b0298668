import KVReplica
import KVServerProtocol
import KVWire

/// What the slow log says of a request: its method or its costliest Redis command, and the first key.
struct SlowCallSummary {
    struct RedisCommand: BitwiseCopyable {
        let number: UInt16
        let database: UInt8
    }

    let method: Method
    /// It points into the request.
    let key: UnsafeRawBufferPointer
    let redis: RedisCommand?

    init(_ method: Method, key: UnsafeRawBufferPointer, redis: RedisCommand? = nil) {
        self.method = method
        self.key = key
        self.redis = redis
    }

    func describe(in call: inout SlowCall) {
        call.command =
            redis.map { RedisSupport.commandNames[Int($0.number)] }
            ?? (method == .run ? "(Redis)" : method.shortName)
        call.database = redis.map { Int($0.database) }
        call.key = Array(key.prefix(RequestSamples.keyBytes))
    }
}
