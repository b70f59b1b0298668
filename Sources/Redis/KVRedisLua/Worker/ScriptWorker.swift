import CSandbox
import Glibc
import KVRedisCommands
import KVWire
import Synchronization

/// The child process `shardkv script-worker MEMORY_BYTES`. It runs one script at a time for its parent.
///
/// It simply exits when it runs out of memory, or when anything else goes wrong. The parent then replies with an error.
package final class ScriptWorker {
    package static let command = "script-worker"
    /// The time at which the server started the current script. The worker reads no clock of its own.
    private static let startMicroseconds = Atomic(0)

    private let channel: Channel
    private let keyspace: BorrowedKeyspace
    private let interpreter = Interpreter(
        scripts: nil,
        clocks: RunClocks(wallMicroseconds: { startMicroseconds.load(ordering: .relaxed) }, cpuNanoseconds: { 0 })
    )
    private let reply = OutputBuffer(capacity: 16 << 10)
    private let memoryBytes: Int
    /// The first limit that a command of the current script has exceeded. It is kept out of the reach of `pcall`.
    private var exceededLimit: ExceededLimit?
    private lazy var lua = makeLua()

    /// Confines the process, which must still have only one thread, and serves until the parent closes the pipe.
    package static func main(memoryBytes: Int) -> Never {
        let worker = ScriptWorker(memoryBytes: memoryBytes)
        try? worker.serve()
        _exit(1)
    }

    private init(memoryBytes: Int) {
        self.memoryBytes = memoryBytes
        channel = Channel(input: STDIN_FILENO, output: STDOUT_FILENO, maxMessageBytes: memoryBytes)
        keyspace = BorrowedKeyspace(channel)
    }

    private func makeLua() -> LuaMachine { LuaMachine { [unowned self] in execute($0, reply: $1) } }

    private func serve() throws(ExchangeFailure) {
        // Lua and the command table are set up here, so that the first script does not pay for them.
        _ = (lua, CommandTable.find(name: Bytes(literal: "get")))
        var privateBytes = 0
        let failure = sandbox_enter(memoryBytes, &privateBytes).map {
            "\(String(cString: $0)): \(String(cString: strerror(errno)))"
        }
        let greeting = channel.begin(.started)
        greeting.add(privateBytes)
        Array((failure ?? "").utf8).withUnsafeBytes { greeting.add($0) }
        while case var request = try channel.exchange(), failure == nil {
            var keepsWrites = false
            if try request.kind() == .run {
                keepsWrites = try run(&request)
            } else if let error = lua.compile(try request.bytes()) {
                ReplyWriter(reply, resp3: false).error(error)
            }
            // Replace the Lua state if a script has modified it, or if its heap has grown large. This also bounds the
            // cache of compiled scripts, and leaves most of the memory for the next script.
            if !lua.isPristine || lua.heapBytes > min(memoryBytes / 4, 4 << 20) { lua = makeLua() }
            if let limit = exceededLimit.take() {
                let failure = channel.begin(.limit)
                Array(limit.kind.rawValue.utf8).withUnsafeBytes { failure.add($0) }
                failure.add(Int(limit.bound))
            } else {
                let result = channel.begin(.result)
                result.add(reply.bytes)
                if keepsWrites { keyspace.addChanges(to: result) }
            }
            keyspace.clear()
            reply.clear()
        }
    }

    /// Runs the requested script, and writes its reply. Returns false if it failed, so that its writes are discarded.
    private func run(_ request: inout MessageReader) throws(ExchangeFailure) -> Bool {
        let sha = CopiedBytes(try request.bytes())
        defer { extendLifetime(sha) }
        let writer = ReplyWriter(reply, resp3: try request.flag())
        keyspace.isReadOnly = try request.flag()
        keyspace.wantsEvents = try request.flag()
        Self.startMicroseconds.store(try request.number(), ordering: .relaxed)
        keyspace.now = Int64(try request.number())
        keyspace.version = UInt64(truncatingIfNeeded: try request.number())
        keyspace.maxValueBytes = try request.number()
        interpreter.shape = try TreeShape(smallBytes: request.number(), pageBytes: request.number())
        try lua.setKeysAndArguments(from: &request)
        while !request.isAtEnd { try keyspace.addRecord(from: &request) }
        if !lua.hasScript(sha.bytes), let error = try fetchScript(sha.bytes) {
            writer.error(error)
            return false
        }
        defer { interpreter.discardPages() }
        guard lua.run(sha.bytes, reply: writer), exceededLimit == nil else { return false }
        do { try interpreter.flushPages(to: keyspace) } catch { exceededLimit = error }
        return true
    }

    /// Gets a script's source from the server, and compiles it. Returns the text of an error reply, or nil.
    private func fetchScript(_ sha: Bytes) throws(ExchangeFailure) -> String? {
        channel.begin(.needSource)
        var answer = try channel.exchange()
        guard try answer.kind() == .source else { throw .violation }
        let source = try answer.bytes()
        // Verify the hash, because a client of ShardKV's own protocol can overwrite the record that stores a script.
        return source.sha1Hex.elementsEqual(sha) ? lua.compile(source) : "NOSCRIPT No matching script. Please use EVAL."
    }

    private func execute(_ command: Arguments, reply: ReplyWriter) {
        // The script has already failed, and its cached pages may contradict each other.
        if let exceededLimit { return reply.error(exceededLimit.reply) }
        if keyspace.isReadOnly || lua.forbidsWrites, CommandTable.find(name: command[0])?.writes == true {
            return reply.error("ERR Write commands are not allowed from read-only scripts.")
        }
        if command.count == 3, command[0].spells("publish"), let count = keyspace.publish(command[2], on: command[1]) {
            return reply.integer(count)
        }
        do throws(ExceededLimit) { try interpreter.execute(command, in: keyspace, reply: reply) } catch {
            exceededLimit = error
            reply.error(error.reply)
        }
        keyspace.endCommand()
    }
}
