import Testing

@testable import KVEventLoop

@Suite struct DebtsTests {
    /// With the average of all open requests, each large one would leave most of its size behind.
    @Test func requestsThatStayOpenKeepNothingOfTheAnsweredOnes() {
        var debts = Debts()
        debts.add(count: 300, bytes: 300 * 3000)
        for _ in 0..<1000 {
            debts.add(count: 1, bytes: 100_000)
            debts.settle(count: 1)
        }
        #expect(debts.count == 300 && debts.bytes == 300 * 3000)
        debts.settle(count: 301)
        #expect(debts.count == 0 && debts.bytes == 0)
    }
}
