import KVRedisKeys

/// Keeps the sources of scripts as records, so that EVALSHA works at every node and after a failover.
enum ScriptCommands {
    private static let noScript = CommandError("NOSCRIPT No matching script. Please use EVAL.")

    static func evaluate(_ call: Call) throws {
        let keyCount = try keyCount(call)
        try call.budget.spend(call[1].count / 8)
        try call[1].sha1Hex.withUnsafeBytes { sha in
            if call.keyspace.storesScripts {
                if call.info.writes { try keep(call[1], as: sha, isPermanent: false, call) }
                call.keyspace.noteUse(ofScript: sha)
            }
            try run(call[1], sha: sha, keyCount: keyCount, call)
        }
    }

    static func evaluateStored(_ call: Call) throws {
        guard call[1].count == 40 else { throw noScript }
        let keyCount = try keyCount(call)
        try withSource(named: call[1], call) { sha, source in
            guard let source else { throw noScript }
            call.keyspace.noteUse(ofScript: sha)
            try run(source, sha: sha, keyCount: keyCount, call)
        }
    }

    static func manage(_ call: Call) throws {
        switch call[1] {
        // SCRIPT CACHE is ShardKV's own subcommand. The Redis port sends it to store the source of an EVAL in a sharded
        // database.
        case "load" where call.count == 3, "cache" where call.count == 3:
            let sha = call[2].sha1Hex
            try sha.withUnsafeBytes { sha in
                try keep(call[2], as: sha, isPermanent: call[1].spells("load"), call)
                call.keyspace.noteUse(ofScript: sha)
            }
            call.reply.bulk(sha)
        case "exists" where call.count > 2:
            call.reply.array(call.count - 2)
            for name in call.arguments.dropFirst(2) {
                withSource(named: name, call) { _, source in call.reply.integer(source == nil ? 0 : 1) }
            }
        case "show" where call.count == 3:
            try withSource(named: call[2], call) { sha, source in
                guard let source else { throw noScript }
                // The Redis port sends this for an EVALSHA in a sharded database.
                call.keyspace.noteUse(ofScript: sha)
                call.reply.bulk(source)
            }
        case "load", "exists", "show":
            throw CommandError("ERR wrong number of arguments for 'script|\(call[1].text.lowercased())' command")
        default:
            throw CommandError(
                "ERR unknown subcommand '\(call.excerpt(1))'. SCRIPT has LOAD, EXISTS, SHOW and, outside MULTI, FLUSH."
            )
        }
    }

    private static func keyCount(_ call: Call) throws -> Int {
        let count = try call.integer(2)
        guard count <= call.count - 3 else {
            throw CommandError("ERR Number of keys can't be greater than number of args")
        }
        guard count >= 0 else { throw CommandError("ERR Number of keys can't be negative") }
        return count
    }

    private static func runner(_ call: Call) throws -> any ScriptRunner {
        guard let runner = call.interpreter.scripts else { throw ExceededLimit(.scriptWorker) }
        return runner
    }

    /// Calls `body` with the SHA-1 in lowercase, and with the stored script's source, or nil if there is none.
    private static func withSource(named name: Bytes, _ call: Call, _ body: (Bytes, Bytes?) throws -> Void) rethrows {
        guard name.count == 40 else { return try body(name, nil) }
        try withUnsafeTemporaryAllocation(byteCount: 40, alignment: 1) { sha in
            for index in 0..<40 { sha[index] = name[index].lowercased }
            try body(Bytes(sha), call.keyspace.find(Bytes(sha), in: .script)?.value)
        }
    }

    /// Stores a script if it compiles, and is not stored yet.
    /// - Parameter isPermanent: whether it must stay until SCRIPT FLUSH.
    private static func keep(_ source: Bytes, as sha: Bytes, isPermanent: Bool, _ call: Call) throws {
        if let old = call.keyspace.find(sha, in: .script), old.value.equals(source) {
            if isPermanent, old.expiresAt != 0 { call.keyspace.expire(sha, in: .script, at: 0) }
            return
        }
        guard source.count <= call.keyspace.maxValueBytes else {
            throw ExceededLimit(.value, call.keyspace.maxValueBytes)
        }
        if let error = try runner(call).compileError(of: source) { throw CommandError(error) }
        let deadline = isPermanent ? 0 : call.keyspace.now + ScriptRetention.markMilliseconds
        call.keyspace.set(sha, in: .script, to: source, expiresAt: deadline)
    }

    private static func run(_ source: Bytes, sha: Bytes, keyCount: Int, _ call: Call) throws {
        let script = ScriptCall(
            sha: sha,
            source: source,
            keys: call.arguments.rebased(3..<3 + keyCount),
            arguments: call.arguments.rebased(3 + keyCount..<call.count),
            isReadOnly: !call.info.writes,
            shape: call.interpreter.shape,
            startMicroseconds: call.nowMicroseconds
        )
        // The script reads and writes records, so no page may stay in the cache.
        try call.interpreter.flushPages(to: call.keyspace)
        let runner = try runner(call)
        call.interpreter.mayUpdateLock = true
        do { try runner.run(script, in: call.keyspace, reply: call.reply) } catch {
            if case .limit(let limit) = error { call.keyspace.noteFailure(of: script, at: limit.kind) }
            throw error
        }
    }
}
