package import KVCore

/// Events that last for as long as successive observations find them.
package struct OngoingEvents: Sendable {
    private var current: [NodeEvent] = []
    private var observedAt = MonotonicTime.zero

    package init() {}

    /// Notes the events that are going on, and ends the others.
    /// - Parameter start: when those that are new have begun.
    package mutating func update(_ events: [NodeEvent], since start: MonotonicTime, now: MonotonicTime, log: EventLog) {
        for var ended in current where !events.contains(where: { $0.node == ended.node && $0.resembles(ended) }) {
            ended.count = 0
            log.note(ended, from: observedAt, to: observedAt)
        }
        for event in events { log.note(event, from: start, to: nil) }
        current = events
        observedAt = now
    }
}
