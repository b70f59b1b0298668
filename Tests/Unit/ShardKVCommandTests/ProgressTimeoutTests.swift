import Testing

@testable import KVAdmin

@Suite struct ProgressTimeoutTests {
    @Test func theTimeCountsFromTheLastProgress() {
        var timeout = ProgressTimeout(.seconds(10))
        let start = ContinuousClock.now
        func isOver(at seconds: Int, served: Int, bytes: UInt64) -> Bool {
            timeout.isOver(
                progress: CopyProgress(epoch: 1, served: served, bytes: bytes),
                now: start + .seconds(seconds)
            )
        }
        #expect(!isOver(at: 0, served: 0, bytes: 0))
        #expect(!isOver(at: 100, served: 0, bytes: 500))
        #expect(!isOver(at: 200, served: 1, bytes: 50))
        // The copy has failed, and begins again.
        #expect(!isOver(at: 205, served: 1, bytes: 0))
        #expect(isOver(at: 210, served: 1, bytes: 40))
    }
}
