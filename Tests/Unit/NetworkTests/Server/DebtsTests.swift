import Testing

@testable import KVEventLoop

@Suite struct DebtsTests {
    /// With the average of all open requests, each large one would leave most of its size behind.
    @Test func requestsThatStayOpenKeepNothingOfTheAnsweredOnes() {
        var inFlightRequests = InFlightRequests()
        inFlightRequests.add(count: 300, bytes: 300 * 3000)
        for _ in 0..<1000 {
            inFlightRequests.add(count: 1, bytes: 100_000)
            inFlightRequests.settle(count: 1)
        }
        #expect(inFlightRequests.count == 300 && inFlightRequests.bytes == 300 * 3000)
        inFlightRequests.settle(count: 301)
        #expect(inFlightRequests.count == 0 && inFlightRequests.bytes == 0)
    }
}
