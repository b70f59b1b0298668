/// A defect of the servers that breaks a promise, and awaits its repair. The checkers report it like any other. A run
/// counts it separately, and does not fail for it. Remove the entry together with the defect.
package struct KnownFailure: Sendable {
    package let cause: String
    private let symptoms: [Finding.Symptom]
    /// The defect shows only after one of these faults. Empty = it needs none.
    private let triggers: [Fault]

    private init(_ cause: String, _ symptoms: [Finding.Symptom], after triggers: [Fault] = []) {
        (self.cause, self.symptoms, self.triggers) = (cause, symptoms, triggers)
    }

    package static let all: [KnownFailure] = [
        .init(
            "random packet loss at one node can take down only one of its links, and either end of that is dropped",
            [.droppedHealthyNode],
            after: [.retransmissions, .messageLoss]
        ),
        .init(
            "a node that has run without a majority of clocks does not count its downtime",
            [.lateExpiryAfterRecovery]
        ),
    ]

    package static func matching(_ finding: Finding) -> KnownFailure? {
        all.first { known in
            known.symptoms.contains(finding.symptom)
                && (known.triggers.isEmpty || !finding.faults.isDisjoint(with: known.triggers))
        }
    }
}
