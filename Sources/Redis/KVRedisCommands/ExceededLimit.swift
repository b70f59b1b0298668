/// A limit that ShardKV has and Redis lacks, and that a command has exceeded.
///
/// No application expects such an error, so many would overlook it in the reply of EXEC, or catch it with `pcall`. It
/// therefore fails the whole transaction or script.
package struct ExceededLimit: Error, Equatable {
    /// The raw values are the labels of a metric.
    package enum Kind: String, CaseIterable, Sendable {
        case collection, value, key, pattern, request, reply, work
        case damagedCollection = "damaged_collection"
        case blockingKeys = "blocking_keys"
        case scanInScript = "scan_in_script"
        case scriptTime = "script_time"
        case scriptMemory = "script_memory"
        case scriptWorker = "script_worker"

        /// Whether a stored key that has grown, or is damaged, can be the cause.
        package var mayComeFromKey: Bool {
            switch self {
            case .collection, .reply, .work, .damagedCollection, .scriptTime, .scriptMemory: true
            case .value, .key, .pattern, .request, .blockingKeys, .scanInScript, .scriptWorker: false
            }
        }

        /// What an operator can do about a script that fails at this limit.
        /// - Parameter hasKey: whether `shardkv top` names a key for it.
        package func remedyForScript(hasKey: Bool) -> String {
            switch self {
            case .scanInScript:
                "a script cannot call KEYS or SCAN; scan in the application, and pass the keys to the script"
            case .scriptWorker: "check the node's log to see why it cannot start a script worker"
            case .value: "split the value, or raise --max-value-bytes with shardkv settings"
            case .key, .pattern: "change the script to use a shorter \(rawValue)"
            case .blockingKeys: "change the script to pop from fewer keys"
            case .damagedCollection: "a native client has changed one of its collections; restore or delete that key"
            case .collection, .request, .reply, .work, .scriptTime, .scriptMemory:
                hasKey
                    ? "change the script to do less in one call; if the key that shardkv top reports has grown, trim "
                        + "it with a separate command, such as ZREMRANGEBYSCORE or LTRIM"
                    : "change the script to do less in one call"
            }
        }
    }

    /// The limit's value, in the unit of `message`. It is 0 if the message names none.
    package let bound: UInt32
    package let kind: Kind

    package init(_ kind: Kind, _ bound: Int = 0) {
        self.kind = kind
        self.bound = UInt32(clamping: bound)
    }

    /// A page of a large collection is missing or malformed. A command may notice that after its first change, so this
    /// error must fail as much as a limit does.
    static var damagedTree: ExceededLimit { ExceededLimit(.damagedCollection) }

    /// The error reply. Its code is not `ERR`, which phpredis turns into `false`, as if a key were absent.
    package var reply: String { "LIMIT \(message)" }

    /// The text of the error reply, without its code.
    package var message: String {
        let (cause, remedy) = causeAndRemedy
        return "\(cause), so nothing was written: \(remedy)"
    }

    private static var wayOut: String { "or if a key has grown, trim it; shardkv top shows the key" }

    private var causeAndRemedy: (String, String) {
        switch kind {
        case .collection: ("a collection is limited to \(bound) items", "split it")
        case .damagedCollection:
            ("the key holds a damaged collection", "a native client has changed it; delete the key")
        case .value: ("string exceeds maximum allowed size (\(bound) bytes)", "split it, or raise --max-value-bytes")
        case .key: ("the key is longer than the cluster's limit", "shorten it")
        case .pattern: ("the pattern is longer than \(bound) bytes", "shorten it")
        case .request: ("the transaction is too large (limit \(bound) bytes)", "split it")
        case .reply: ("the reply would be too large", "read fewer values at once, or raise --max-value-bytes")
        case .work: ("the commands need too much time or memory for one atomic step", "split them")
        case .blockingKeys: ("BLPOP has more than \(bound) keys", "wait for them on several connections")
        case .scanInScript:
            (
                "This Redis command is not allowed from script",
                "ShardKV's scans are not atomic; send the command separately"
            )
        case .scriptTime:
            ("Script killed: it exceeded the time limit of \(bound) ms", "do less in one call, \(Self.wayOut)")
        case .scriptMemory:
            (
                "Script killed: it exceeded the memory limit of \(bound) MiB or crashed",
                "use less data in one call, \(Self.wayOut)"
            )
        case .scriptWorker: ("the server cannot start a script worker", "see the server's log")
        }
    }
}
