import ArgumentParser
import KVBackup
import KVDiskLog
import KVOperations

/// `shardkv log` inspects the write-ahead log and checkpoints of a stopped node.
struct LogCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log",
        abstract: "Inspect a node's write-ahead log and checkpoints.",
        discussion: """
            EXAMPLES
              $ shardkv log check /var/lib/shardkv/n1
            """,
        subcommands: [Check.self]
    )

    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Verify a data directory or a backup, and report its contents and any damage.",
            discussion: """
                Stop a node before you check its data directory. The command is read-only. It exits with code 0 if \
                nothing is missing or damaged. Otherwise it prints each error on standard error and exits with code 2. \
                For a backup, the output includes the date. For a directory written by shardkv backup --follow, it \
                includes the time range covered, any gaps, and bursts of deletes.

                EXAMPLES
                  $ shardkv log check /var/lib/shardkv/n1
                  FILE          RECORDS  TOMBSTONES  BYTES
                  checkpoint-7  20000    0           1605632
                  log-9         1200     31          98304
                  node n1 of cluster c1: intact, closed cleanly

                  $ shardkv log check broken
                  error: log-9: damaged from byte 4096 to 8192
                """
        )

        @Argument(help: "The data directory or backup directory.", completion: .directory)
        var directory: String

        @OptionGroup var json: JSONOption

        func run() throws {
            if let series = SeriesReport(directory) {
                try json.print(series, or: series.text)
                return try Self.fail(with: series.faults)
            }
            let (report, label) = try Self.read(directory)
            try json.print(Document(report, label), or: report.text + (label.map { "\($0)\n" } ?? ""))
            try Self.fail(with: report.faults.map { "\($0)" })
        }

        private static func fail(with faults: [String]) throws {
            for fault in faults { StandardStream.note(CommandFailure(fault).line) }
            if !faults.isEmpty { throw ExitCode(2) }
        }

        static func read(_ directory: String) throws(CommandFailure) -> (report: ReplayReport, label: BackupLabel?) {
            do {
                let logReplay = try LogReplay(disk: FileDisk(path: directory, creates: false), identity: nil)
                while logReplay.loadNext({ _ in }) {}
                return (logReplay.report, BackupLabel(logReplay))
            } catch {
                throw CommandFailure("\(directory): \(error)")
            }
        }
    }
}

/// What `log check --json` prints.
private struct Document: Encodable {
    struct File: Encodable {
        let name: String
        let records: Int
        let tombstones: Int
        let bytes: Int
    }

    let node: String
    let cluster: String
    let closedCleanly: Bool
    let files: [File]
    let faults: [String]
    /// When a backup began, in milliseconds since 1970.
    let takenAtMs: UInt64?

    init(_ report: ReplayReport, _ label: BackupLabel?) {
        takenAtMs = label?.takenAt.milliseconds
        node = report.identity.node
        cluster = report.identity.cluster
        closedCleanly = report.wasClosed
        files = report.files.map {
            File(name: $0.name, records: $0.records, tombstones: $0.tombstones, bytes: $0.bytes)
        }
        faults = report.faults.map { "\($0)" }
    }
}

extension ReplayReport {
    /// What `shardkv log check` shows.
    var text: String {
        var table = TextTable(header: ["FILE", "RECORDS", "TOMBSTONES", "BYTES"])
        for file in files { table.append([file.name, "\(file.records)", "\(file.tombstones)", "\(file.bytes)"]) }
        let state = faults.isEmpty ? "intact" : "incomplete"
        let end = wasClosed ? "closed cleanly" : "not closed cleanly, so unflushed writes are missing"
        return table.text + "node \(identity.node) of cluster \(identity.cluster): \(state), \(end)\n"
    }
}

extension SeriesReport {
    fileprivate var text: String {
        var table = TextTable(header: ["BACKUP", "CLUSTER", "FROM", "THROUGH"])
        for span in spans { table.append([span.backup, span.cluster, span.from, span.through]) }
        var lines = gaps
        for burst in bursts {
            lines.append("\(burst.deletes) keys were deleted right after \(burst.after)")
            guard let earlier = burst.perhapsAfter else { continue }
            lines.append(
                "  the previous incremental backup also contains deletes: if the deletion began there, also restore "
                    + "\(earlier)"
            )
        }
        return table.text + lines.map { $0 + "\n" }.joined()
    }
}
