import KVCore
import KVSharding
import Testing

@testable import KVMembership

/// R8, as n1 sees it.
@Suite struct LinkMonitorTests {
    private var known = Knowledge.ofN1()

    init() { known.pass(5000, heard: ["n2": [], "n3": []]) }

    private var blamesN3: Bool { known.links.blames(.first("n3"), learnedAt: .zero, known.roster) }

    @Test mutating func silenceBeginsAfterHalfALeaseInWhichThisProcessRan() {
        known.pass(500, heard: ["n2": []])
        #expect(known.links.isInContact("n3") && !known.links.isSilent("n3"))
        known.pass(50, heard: ["n2": []])
        #expect(known.links.isSilent("n3") && known.links.troubledNodes(known.roster) == ["n3"])
        known.links.advance(to: known.now + 10_000)
        #expect(!known.links.isSilent("n2") && !known.links.isInContact("n2"))
    }

    @Test(arguments: [["n3"], ["n1"]]) mutating func theThirdNodeDecidesWhoIsToBlame(troubled: [String]) {
        known.pass(1000, heard: ["n2": troubled])
        #expect(blamesN3 == (troubled == ["n3"]))
    }

    @Test mutating func aNodeThatHearsNobodyLetsTheOthersActFirst() {
        known.pass(2900)
        #expect(!blamesN3)
        known.pass(200)
        #expect(blamesN3)
    }

    @Test mutating func oneLateStoreIsForgivenAndASecondOneIsNot() {
        var silences: [Bool] = []
        for _ in 1...2 {
            _ = known.links.storeTimedOut("n3")
            _ = known.links.storeSucceeded("n3")
            silences.append(known.links.isSilent("n3"))
        }
        #expect(silences == [false, true])
    }
}
