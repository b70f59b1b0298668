import ArgumentParser
import KVBackup
import KVOperations

struct TransferOptions: ParsableArguments {
    @Option(help: "Fail after this long without progress, for example during a pause or failover.")
    var giveUpAfter: Duration = .seconds(120)

    /// Shows the progress on standard error while `body` runs: on a terminal in one line, otherwise in a new
    /// line every 5 s.
    func withTransfer<Value>(
        _ body: (Transfer) async throws(CommandFailure) -> Value
    ) async throws(CommandFailure) -> Value {
        let transfer = Transfer(giveUpAfter: giveUpAfter)
        let display = Task { await Self.show(transfer) }
        let result: Result<Value, CommandFailure>
        do throws(CommandFailure) { result = .success(try await body(transfer)) } catch { result = .failure(error) }
        display.cancel()
        await display.value
        return try result.get()
    }

    private static func show(_ transfer: Transfer) async {
        let isTerminal = StandardStream.error.isTerminal
        let began = ContinuousClock.now
        while (try? await Task.sleep(for: isTerminal ? .milliseconds(250) : .seconds(5))) != nil {
            let state = transfer.progress
            let rate = ByteSize(bytes: Int(Double(state.bytes) / (began.duration(to: .now) / .seconds(1))))
            var line = "\(Int(100 * state.fraction))%, \(state.recordCount) records, \(ByteSize(bytes: state.bytes))"
            line += state.failure.map { ", waiting: \($0)" } ?? ", \(rate)/s"
            StandardStream.error.clearLine()
            try? StandardStream.error.write(isTerminal ? String(line.prefix(79)) : line + "\n")
        }
        StandardStream.error.clearLine()
    }
}
