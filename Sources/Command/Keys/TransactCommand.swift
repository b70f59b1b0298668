import ArgumentParser
import KVOperations
import KVStatus
import ShardKV

struct TransactCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transact",
        abstract: "Check conditions and run commands on several keys, atomically.",
        usage:
            "shardkv transact [if <key> <test> [and …]] [then <command> [and …]] [else <command> [and …]] [<options>]",
        discussion: """
            A test is absent, present, value VALUE, or version NUMBER. You can use the single-key commands of shardkv \
            shell: get, set, add, getset, delete, getdelete, touch, gettouch and incr. Each command prints one line. \
            All keys must belong to the same shard, so give them the same {tag}.

            If a test fails, the else branch runs and the exit code is 1. If the test or limit of an individual \
            command fails, nothing is written and the exit code is also 1. The error identifies that command by its \
            position, starting at 0.

            EXAMPLES
              shardkv transact then incr {bank}eve -30 limit 0 and incr {bank}bob 30
              shardkv transact if {eve}order absent then set {eve}order book 1d and incr {eve}orders else get {eve}order
            """
    )

    // Parse a negative number as a word, not as an option.
    @Argument(parsing: .allUnrecognized, help: "The transaction.")
    var words: [String] = []

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    private struct Document: Encodable {
        let succeeded: Bool
        let results: [KeyDocument]
    }

    private struct RefusalDocument: Encodable {
        struct Step: Encodable {
            let branch: String
            let index: Int
            let counter: String?
        }

        let refusedStep: Step

        init(_ step: Transaction.RefusedStep) {
            let branch = step.isInOtherwise ? "otherwise" : "then"
            refusedStep = Step(branch: branch, index: step.index, counter: step.counter.map { "\($0)" })
        }
    }

    func validate() throws { _ = try transaction() }

    private func transaction(hint: (String) -> Void = { _ in }) throws -> Transaction {
        let terminator = words.firstIndex(of: "--") ?? words.endIndex
        // An option that is misspelled must not become a key or a value.
        for word in words[..<terminator] where word.hasPrefix("--") {
            throw UsageAdvice.unknownOption(word, of: Self.self)
        }
        var words = ShellWords((words[..<terminator] + words[terminator...].dropFirst()).map(RawArgument.bytes))
        do {
            let transaction = try words.transaction()
            try words.end()
            if let text = words.unitHint { hint(text) }
            return transaction
        } catch { throw ValidationError(error.message) }
    }

    func run() async throws {
        let transaction = try transaction(hint: StandardStream.hint)
        let outcome = try await options.withAccess(in: database) { access in
            do throws(ShardKVError) { return try await access.commit(transaction) } catch {
                guard let step = error.refusedStep else { throw error }
                if json.isOn { try StandardStream.output.writeReply(RefusalDocument(step).jsonLine) }
                throw CommandFailure(CommandFailure(error).message, exitCode: 1)
            }
        }
        let results = zip(outcome.succeeded ? transaction.then : transaction.otherwise, outcome.results)
        try StandardStream.output.writeReply(
            json.isOn
                ? Document(succeeded: outcome.succeeded, results: results.map { KeyDocument($0, $1) }).jsonLine
                : results.flatMap { Quoting.line([$0.reply($1)]) }
        )
        if !outcome.succeeded { throw CommandFailure("", exitCode: 1) }
    }
}
