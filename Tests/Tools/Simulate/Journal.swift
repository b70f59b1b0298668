internal import ArgumentParser
internal import Foundation
internal import Simulation

/// What a worker process tells its supervisor about one history, in lines of text. Nothing is buffered, so the
/// supervisor knows what has happened also if the worker crashes.
struct Journal {
    enum Detail: String, ExpressibleByArgument {
        /// That each history makes progress, and what it finds.
        case progress
        /// Also its steps.
        case steps
    }

    struct Entry {
        enum Kind: String {
            /// Some words of the history's trace.
            case trace
            /// A symptom, and the whole finding.
            case finding
            /// A step's label, the time, and what the step does.
            case log
            case end
        }

        let seed: UInt64
        let kind: Kind
        let text: String

        init?(_ line: String) {
            let parts = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3, let seed = UInt64(parts[0]), let kind = Kind(rawValue: String(parts[1])) else {
                return nil
            }
            self.seed = seed
            self.kind = kind
            text = String(parts[2])
        }
    }

    /// A worker inherits the pipe to its supervisor as this file.
    static let descriptor: Int32 = 3

    let seed: UInt64
    let detail: Detail

    func note(_ event: SimulatedHistory.Event) {
        switch event {
        case .begin(let trace): write(.trace, trace.description)
        case .pulse(let end): write(.trace, "until=\(end)")
        case .finding(let finding): write(.finding, "\(finding.symptom) \(finding)")
        case .step(let step): if detail == .steps { write(.trace, step.description) }
        case .log(let step, let time, let text): if detail == .steps { write(.log, "\(step.label) \(time) \(text)") }
        }
    }

    func end() { write(.end, "") }

    /// A pipe does not mix the lines of several threads if they are shorter than 4 KiB.
    private func write(_ kind: Entry.Kind, _ text: String) {
        let line = "\(seed) \(kind.rawValue) \(text)".utf8.prefix(4000).map { $0 == 10 ? 32 : $0 } + [10]
        _ = Foundation.write(Self.descriptor, line, line.count)
    }
}
