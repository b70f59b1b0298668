import KVOperations
import ShardKV

/// The `--json` output for one key. docs/reference/command-line.md lists the fields.
///
/// Versions and counters are strings, because many JSON parsers round numbers above 2^53.
struct KeyDocument: Encodable {
    private var key: String?
    private var keyBase64: String?
    private var database: Int?
    private var value: String?
    private var valueBase64: String?
    private var version: String?
    private var ttlMs: Int64?
    private var counter: String?
    private var found: Bool?
    private var refused: Bool?
    private var valueBytes: Int?
    private var event: String?

    init(key: [UInt8]?, value: [UInt8]? = nil, version: Entry.Version? = nil, ttl: Duration? = nil, found: Bool? = nil)
    {
        (self.key, keyBase64) = JSONBytes.textOrBase64(key)
        (self.value, valueBase64) = JSONBytes.textOrBase64(value)
        self.version = version.map { "\($0)" }
        ttlMs = ttl.map { Int64(clamping: $0.attoseconds / Duration.milliseconds(1).attoseconds) }
        self.found = found
    }

    init(key: [UInt8], database: Int?, valueBytes: Int) {
        self.init(key: key)
        self.database = database
        self.valueBytes = valueBytes
    }

    init(_ operation: KeyOperation, _ outcome: KeyOperation.Outcome) {
        self.init(key: operation.key, value: outcome.value, version: outcome.version, ttl: outcome.ttl)
        refused = outcome.isRefused
        switch operation.action {
        case .increment: counter = "\(outcome.counter)"
        case .set where !operation.returnsValue: break
        default: found = outcome.wasFound
        }
    }

    init(_ change: Watch.Event) {
        switch change {
        case .set(let key, let entry):
            self.init(key: key, value: entry.value, version: entry.version, ttl: entry.ttl)
            event = "set"
        case .deleted(let key, let version):
            self.init(key: key, version: version)
            event = "delete"
        case .reset:
            self.init(key: nil)
            event = "reset"
        }
    }
}
