package import KVMetadata
import KVWire

/// Converts a problem to and from its form in a GetStatus response. Kinds and severities are sent as names, so an older
/// command can still show a newer server's problems.
extension Problem {
    package init(_ report: ProblemReport) {
        self.init(
            Kind(rawValue: report.kind) ?? .other,
            Severity(rawValue: report.severity) ?? .warning,
            about: Subject(rawValue: report.subject) ?? .none,
            nodes: report.nodes,
            shards: report.shards,
            report.summary,
            remedy: report.remedy
        )
    }

    package var report: ProblemReport {
        ProblemReport(
            kind: kind.rawValue,
            severity: severity.rawValue,
            subject: subject.rawValue,
            nodes: nodes,
            shards: shards,
            summary: summary,
            remedy: remedy
        )
    }
}
