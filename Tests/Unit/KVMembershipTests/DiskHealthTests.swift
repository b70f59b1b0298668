import KVMembership
import Testing

final class DiskHealthTests {
    private var verdict = DiskHealth(times: ReplicationTimes())

    private func after(seconds: UInt64, isHealthy: Bool = true, flush: UInt64? = nil) -> DiskCondition {
        for _ in 0..<seconds * 1000 / ReplicationTimes.tick {
            verdict.tick(isHealthy: isHealthy, unfinishedFlush: flush)
        }
        return verdict.condition
    }

    @Test func aSlowDiskStaysAndAStalledOneFails() {
        for flush: UInt64 in 1...10 { #expect(after(seconds: 10, flush: flush) == .good) }
        #expect(after(seconds: 1, isHealthy: false) == .good)
        #expect(after(seconds: 31, flush: 11) == .failed)
    }

    @Test func aFailedDiskReturnsAfterAMinuteOfQuickFlushes() {
        #expect(after(seconds: 1) == .good && after(seconds: 2, isHealthy: false) == .failed)
        #expect(after(seconds: 50) == .onProbation && after(seconds: 3, flush: 1) == .onProbation)
        #expect(after(seconds: 59) == .onProbation && after(seconds: 1) == .good)
    }

    @Test func aLogThatIsRepairedAtTheStartNeedsNoProbation() {
        #expect(after(seconds: 10, isHealthy: false) == .failed && after(seconds: 1) == .good)
    }
}
