package import KVWire

/// A problem in GetStatus. Kinds and severities travel as names, so a command can show those of a newer server.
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
