/// A defect of the servers that breaks a promise, and awaits its repair. The checkers report it like any other. A run
/// counts it separately, and does not fail for it. Remove the entry together with the defect.
package struct KnownFailure: Sendable {
    package let cause: String
    private let symptoms: [Finding.Symptom]
    /// The defect shows only after one of these faults. Empty = it needs none.
    private let triggers: [Fault]
    /// It also needs all of these faults.
    private let conditions: Set<Fault>

    private init(
        _ cause: String,
        _ symptoms: [Finding.Symptom],
        after triggers: [Fault] = [],
        with conditions: Set<Fault> = []
    ) {
        (self.cause, self.symptoms, self.triggers, self.conditions) = (cause, symptoms, triggers, conditions)
    }

    package static let all: [KnownFailure] = [
        .init(
            "random packet loss at one node can take down only one of its links, and either end of that is dropped",
            [.droppedHealthyNode],
            after: [.retransmissions, .messageLoss]
        ),
        .init(
            "a node that stalls notices an unreachable peer too late, so the node that has noticed it is dropped",
            [.droppedHealthyNode],
            after: [.cannotBeDialled],
            with: [.shortStalls]
        ),
        .init(
            "a node that has run without a majority of clocks does not count its downtime",
            [.lateExpiryAfterRecovery]
        ),
    ]

    package static func matching(_ finding: Finding) -> KnownFailure? {
        all.first { known in
            known.symptoms.contains(finding.symptom) && known.conditions.isSubset(of: finding.faults)
                && (known.triggers.isEmpty || !finding.faults.isDisjoint(with: known.triggers))
        }
    }
}
