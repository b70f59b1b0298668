internal import KVRedisCommands
internal import KVWire

/// Stands in for Lua's process. It knows a few scripts, by the first word of their source. Each takes Redis commands as
/// its arguments, with semicolons between them, and returns the reply of the last one.
final class SimulatedScriptRunner: ScriptRunner {
    enum Script: String {
        case run
        /// It takes so long that a pipeline ends its Run after it.
        case slow
        /// It exceeds its time before it has written anything.
        case killed

        init?(source: Bytes) { self.init(rawValue: String(source.text.prefix { $0 != " " })) }
    }

    private(set) var nanosecondsInRun: UInt64 = 0
    private var runCount = 0
    private var interpreter: Interpreter?

    func beginRun(of caller: UInt64) {
        nanosecondsInRun = 0
        runCount += 1
    }

    func compileError(of source: Bytes) -> String? {
        Script(source: source) == nil ? "ERR Error compiling script" : nil
    }

    func run(_ call: ScriptCall, in keyspace: any Keyspace, reply: ReplyWriter) throws(RunFailure) {
        if runCount % 23 == 0 { throw .scriptsBusy }
        switch Script(source: call.source) {
        case nil: return reply.error("ERR Error compiling script")
        case .killed: throw .limit(ExceededLimit(.scriptTime, 100))
        case .slow: nanosecondsInRun += 50_000_000
        case .run: break
        }
        let interpreter = interpreter ?? Interpreter(scripts: nil, shape: call.shape)
        self.interpreter = interpreter
        defer { interpreter.discardPages() }
        let start = reply.output.count
        do throws(ExceededLimit) {
            for command in call.arguments.split(whereSeparator: { $0.spells(";") }) {
                reply.output.truncate(to: start)
                let arguments = call.arguments.rebased(command.startIndex..<command.endIndex)
                try interpreter.execute(arguments, in: keyspace, reply: reply)
            }
            try interpreter.flushPages(to: keyspace)
        } catch { throw .limit(error) }
    }
}
