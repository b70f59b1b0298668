import KVAdmin
import KVMetadata
import KVWire

/// The report of `shardkv recover`: the planned outcome for each shard, and the shards to which it has been applied.
struct RecoverOutput {
    var steps: [Recovery.Step] = []
    var applied: Set<Int> = []

    /// Formats the planned outcomes, worst first. Shards with the same outcome share a line, and every kind of outcome
    /// appears even if the text is shortened.
    func preview(on screen: Screen) -> String {
        let groups = Dictionary(grouping: steps, by: \.answer.text).values
            .map { (shards: $0.map(\.shard), answer: $0[0].answer) }
            .sorted { ($1.answer.outcome.rawValue, $0.shards[0]) < ($0.answer.outcome.rawValue, $1.shards[0]) }
        let lines = groups.map { screen.shortened("\($0.shards.listedShards): \($0.answer.text)", toRows: 3) }
        let repetitions = groups.map(\.answer.outcome).repetitions
        // Leave three rows for the confirmation prompt and the result.
        let shown = screen.fit(lines, rows: Screen.rows - 3, noun: "similar lines") { repetitions[$0] }
        return shown.map { $0 + "\n" }.joined()
    }

    /// Says which shards have resumed now that `loss` is given up, and which still wait for another copy.
    func result(without loss: Recovery.Loss) -> String {
        let waiting = steps.filter { $0.answer.outcome == .stillWaits }.map(\.shard)
        let resumed = applied.subtracting(waiting)
        var text = ""
        if !resumed.isEmpty {
            text += "\(resumed.listedShards) \(resumed.count == 1 ? "continues" : "continue") without \(loss)\n"
        }
        if !waiting.isEmpty {
            text +=
                "\(waiting.listedShards): accepted the loss of \(loss), but still waiting; run shardkv recover again\n"
        }
        return text
    }

    /// The report for `--json`:
    /// `{"shards": [{"shard": 1, "outcome": "older_copy", "message": "…", "applied": true}]}`.
    var document: some Encodable {
        let shards = steps.map { step in
            ShardDocument(
                shard: step.shard,
                outcome: Self.name(of: step.answer.outcome),
                message: step.answer.text,
                applied: applied.contains(step.shard)
            )
        }
        return ["shards": shards]
    }

    private struct ShardDocument: Encodable {
        let shard: Int
        let outcome: String
        let message: String
        let applied: Bool
    }

    private static func name(of outcome: RecoveryOutcome) -> String {
        switch outcome {
        case .noRecovery: "no_recovery"
        case .nothingLost: "nothing_lost"
        case .stillWaits: "still_waits"
        case .recentWritesLost: "recent_writes_lost"
        case .olderCopy: "older_copy"
        case .incompleteCopy: "incomplete_copy"
        case .allLost: "all_lost"
        }
    }
}
