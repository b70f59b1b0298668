import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVStatus
import KVWire

/// Encodes the keys of an archive for other programs. It leaves out values that have expired by this host's clock.
package struct Export {
    package enum Format {
        /// One JSON object a line.
        case json
        /// Commands in the Redis protocol. Native keys go into `nativeDatabase`.
        case redis(nativeDatabase: Int)
    }

    private let archive: SurveyedArchive
    private let format: Format

    package init(_ archive: SurveyedArchive, as format: Format) {
        self.archive = archive
        self.format = format
    }

    /// The databases that the format `redis` may select, in ascending order.
    package var redisDatabases: [Int] {
        guard case .redis(let nativeDatabase) = format else { return [] }
        return Set(archive.survey.selectedDatabases.map { $0 ?? nativeDatabase }).sorted()
    }

    /// Passes the encoded keys to `write`, one batch at a time.
    /// - Returns: the numbers of keys.
    package func run(write: ([UInt8]) throws -> Void) async throws -> (exported: Int, expired: Int) {
        var writer = makeWriter()
        let output = OutputBuffer()
        let now = CalendarTime.now.milliseconds
        var batches = archive.batches()
        var counts = (exported: 0, expired: 0)
        while let batch = try await batches.next() {
            for record in batch.records {
                guard !record.isDeleted, case .key(let key) = RecordRole(ofRecord: record.key) else { continue }
                guard !record.hasExpired(at: now) else {
                    counts.expired += 1
                    continue
                }
                let expiry = record.deadline == 0 ? nil : Expiry(at: record.deadline, left: record.deadline - now)
                try record.value.withUnsafeBytes {
                    try writer.write(key, UserValue(of: key, stored: $0), expiry, to: output)
                }
                counts.exported += 1
            }
            try write(Array(output.bytes))
            output.clear()
            if let fault = batch.faults.first { throw CommandFailure(fault) }
        }
        return counts
    }

    private func makeWriter() -> any ExportWriter {
        guard case .redis(let nativeDatabase) = format else { return JSONExport() }
        let mayCollide = archive.survey.selectedDatabases.isSuperset(of: [nil, nativeDatabase])
        return RedisExport(nativeDatabase: nativeDatabase, mayCollide: mayCollide)
    }
}

/// When a value expires, in milliseconds: since 1970, and from the start of the export.
private struct Expiry {
    let at: UInt64
    let left: UInt64
}

/// One format of `shardkv export`.
private protocol ExportWriter {
    mutating func write(_ key: UserKey, _ value: UserValue, _ expiry: Expiry?, to output: OutputBuffer)
        throws(CommandFailure)
}

/// Writes a JSON object for each key. docs/guides/backup-and-restore.md lists the fields.
private struct JSONExport: ExportWriter {
    private struct Item: Encodable {
        var field: String?
        var fieldBase64: String?
        var value: String?
        var valueBase64: String?
        /// A string, because JSON has no number for infinity.
        var score: String?

        init(_ item: StoredCollection.Item, of type: ValueType) {
            if type == .hash { (field, fieldBase64) = JSONBytes.textOrBase64(Array(item.name)) }
            (value, valueBase64) = JSONBytes.textOrBase64(Array(type == .hash ? item.value : item.name))
            if type == .zset { score = item.score.redisText }
        }
    }

    private struct Line: Encodable {
        var database: Int?
        var key: String?
        var keyBase64: String?
        var type = "\(ValueType.string)"
        var value: String?
        var valueBase64: String?
        var items: [Item]?
        var expiresAtMs: UInt64?
        var ttlMs: UInt64?
    }

    func write(_ key: UserKey, _ value: UserValue, _ expiry: Expiry?, to output: OutputBuffer) {
        var line = Line(database: key.database, expiresAtMs: expiry?.at, ttlMs: expiry?.left)
        (line.key, line.keyBase64) = JSONBytes.textOrBase64(key.name)
        switch value {
        case .string(let bytes):
            (line.value, line.valueBase64) = JSONBytes.textOrBase64(Array(bytes))
        case .collection(let collection):
            line.type = "\(collection.type)"
            line.items = collection.items.map { Item($0, of: collection.type) }
        }
        line.jsonLine.withUnsafeBytes(output.append)
    }
}

/// Writes commands in the Redis protocol that replace each key. They avoid SET PXAT, which Redis 6.0 lacks.
private struct RedisExport: ExportWriter {
    private let nativeDatabase: Int
    /// The names so far in `nativeDatabase`. It is nil unless both native keys and Redis keys go there.
    private var names: Set<KeyDigest>?
    private var selectedDatabase: Int?

    init(nativeDatabase: Int, mayCollide: Bool) {
        self.nativeDatabase = nativeDatabase
        names = mayCollide ? [] : nil
    }

    mutating func write(_ key: UserKey, _ value: UserValue, _ expiry: Expiry?, to output: OutputBuffer)
        throws(CommandFailure)
    {
        func command(_ name: String, _ arguments: [[UInt8]]) {
            RedisKey.encode([Array(name.utf8)] + arguments, to: output)
        }
        let database = key.database ?? nativeDatabase
        if database == nativeDatabase { try requireUnique(key.name) }
        if exchange(&selectedDatabase, with: database) != database { command("SELECT", [Array("\(database)".utf8)]) }
        switch value {
        case .string(let bytes):
            command("SET", [key.name, Array(bytes)])
        case .collection(let collection):
            command("DEL", [key.name])
            RedisKey.insertions(of: collection, at: key.name) { RedisKey.encode($0, to: output) }
        }
        if let expiry { command("PEXPIREAT", [key.name, Array("\(expiry.at)".utf8)]) }
    }

    private mutating func requireUnique(_ name: [UInt8]) throws(CommandFailure) {
        guard names?.insert(name.withUnsafeBytes(KeyDigest.init)).inserted == false else { return }
        throw CommandFailure(
            "the export is unfinished: \(Quoting.excerpt(name)) is both a native key and a key of database "
                + "\(nativeDatabase); choose another database for the native keys with --native-database"
        )
    }
}
