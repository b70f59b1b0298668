import KVCore
import KVHistory
import KVShardMap
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// What a table knows of a call, as a value.
private enum ClusterState: Equatable {
    case new
    case known(Version, [UInt8])
    case tooOld
}

private typealias Outcome = (version: Version, response: [UInt8])

extension DeduplicationTable {
    fileprivate func knowledge(of call: CallID) -> ClusterState {
        switch find(call) {
        case .new: .new
        case .known(let version, let response): .known(version, response.whole(in: nil)!)
        case .tooOld: .tooOld
        case .reused: preconditionFailure("a call without a digest matches every request")
        }
    }

    fileprivate mutating func note(_ call: CallID, _ outcome: Outcome) {
        outcome.response.withUnsafeBytes { note(call, version: outcome.version, CallResult(response: $0)) }
    }
}

extension DeduplicationPage {
    fileprivate var calls: [CallID] { bytes.withUnsafeBytes { Self.parse($0)?.items.map(\.call) ?? [] } }
}

@Suite struct DeduplicationTableTests {
    /// The rules of S5, as plainly as they can be written.
    private struct Model {
        struct Client {
            var firstOpen: UInt64 = 0
            var newestBegan: UInt64 = 0
            var calls: [UInt64: (began: UInt64, result: Outcome)] = [:]
        }

        var cutoff: UInt64 = 0
        var clients: [UInt64: Client] = [:]

        func find(_ call: CallID) -> ClusterState {
            let client = clients[call.client] ?? Client()
            if call.number < client.firstOpen { return .tooOld }
            if let known = client.calls[call.number] { return .known(known.result.version, known.result.response) }
            return call.began <= cutoff ? .tooOld : .new
        }

        mutating func note(_ call: CallID, _ result: Outcome) {
            var client = clients[call.client] ?? Client()
            client.firstOpen = max(client.firstOpen, call.firstOpen)
            client.newestBegan = max(client.newestBegan, call.began)
            client.calls[call.number] = (call.began, result)
            clients[call.client] = client
        }

        mutating func raiseCutoff(to time: UInt64) {
            cutoff = max(cutoff, time)
            clients = clients.filter { $0.value.newestBegan > cutoff }
            for (id, client) in clients { clients[id]?.calls = client.calls.filter { $0.value.began > cutoff } }
        }
    }

    /// Clients whose calls arrive in any order and more than once, and whose clocks go back and forth.
    private struct Traffic {
        var random: SeededRandom
        let clientCount: Int
        var series: [UInt64: CallSeries] = [:]
        var calls: [CallID] = []
        var now: UInt64 = 10_000

        mutating func next() -> CallID {
            now += 1
            if random.chance(0.6) || calls.isEmpty {
                let client = UInt64(random.number(1...clientCount))
                let clock = now - UInt64(random.number(0...100))
                calls.append(series[client, default: CallSeries()].begin(client: client, now: clock))
            }
            if calls.count > 20 {
                for call in calls.suffix(20) where random.chance(0.2) { series[call.client]?.end(call) }
                // No call stays open for long.
                series[calls[calls.count - 21].client]?.end(calls[calls.count - 21])
            }
            let age = random.number(0...min(calls.count - 1, random.chance(0.9) ? 10 : 1000))
            return calls[calls.count - 1 - age]
        }

        mutating func result() -> Outcome {
            let start = random.number(0...100)
            let response = start..<start + (random.chance(0.3) ? random.number(1...100) : 0)
            return (Version(rawValue: now), response.map(UInt8.init))
        }
    }

    @Test(arguments: [1, 5, 2000], 0..<3 as Range<UInt64>)
    func itAgreesWithTheModelAndTakesNoCallTwice(clientCount: Int, seed: UInt64) throws {
        var traffic = Traffic(random: SeededRandom(seed: seed), clientCount: clientCount)
        var table = DeduplicationTable(seed: seed)
        var model = Model()
        var executed: Set<CallID> = []
        var (knownCount, tooOldCount) = (0, 0)
        for _ in 0..<4000 {
            let call = traffic.next()
            let finding = table.knowledge(of: call)
            try #require(finding == model.find(call))
            switch finding {
            case .known: knownCount += 1
            case .tooOld: tooOldCount += 1
            case .new:
                try #require(executed.insert(call).inserted)
                let result = traffic.result()
                table.note(call, result)
                model.note(call, result)
            }
            guard traffic.random.chance(0.01) else { continue }
            let cutoff = traffic.now - UInt64(traffic.random.number(0...500))
            table.raiseCutoff(to: cutoff)
            model.raiseCutoff(to: cutoff)
        }
        #expect(min(executed.count, knownCount, tooOldCount) > 50)
        table.raiseCutoff(to: traffic.now)
        let (bytes, newestBegan) = (table.bytes, table.newestBegan)
        #expect(bytes == 0 && newestBegan == 0)
    }

    /// A joining replica gets the replication log from some moment on, and each part of the table at another later
    /// moment.
    @Test(arguments: [1, 5, 2000], [100, 1 << 20])
    func aCopyInPartsKnowsAllThatItsSourceKnows(clientCount: Int, partBytes: Int) {
        var traffic = Traffic(random: SeededRandom(seed: 7), clientCount: clientCount)
        var source = DeduplicationTable(seed: 1)
        var copy = DeduplicationTable(seed: 2)
        func write(count: Int, isStreamed: Bool) {
            for _ in 0..<count {
                let call = traffic.next()
                guard source.knowledge(of: call) == .new else { continue }
                let result = traffic.result()
                source.note(call, result)
                if isStreamed { copy.note(call, result) }
            }
        }
        write(count: 500, isStreamed: false)
        source.raiseCutoff(to: traffic.now - 200)
        var cursor: DeduplicationPage.Cursor?
        var pageCount = 0
        repeat {
            let page = source.page(at: cursor, maxBytes: partBytes)
            write(count: 2, isStreamed: true)
            let isMerged = page.bytes.withUnsafeBytes { copy.merge($0) }
            #expect(isMerged)
            cursor = page.next
            pageCount += 1
        } while cursor != nil
        copy.checkInvariants()
        #expect((pageCount > 1) == (partBytes == 100))
        let differing = traffic.calls.filter { copy.knowledge(of: $0) != source.knowledge(of: $0) }
        #expect(differing.isEmpty)
    }

    /// Small tables with many seeds cover the clusters that wrap around the last slot.
    @Test(arguments: [1, 300])
    func pagesContainEachCallOnceWhileTheTableGrowsAndShrinks(maxBytes: Int) {
        for seed in 0..<40 as Range<UInt64> {
            var random = SeededRandom(seed: seed)
            var table = DeduplicationTable(seed: random.next())
            var expected: [CallID] = []
            for _ in 0..<5 {
                var call = CallID(client: random.next(), number: 0, firstOpen: 0, began: 1_000_000)
                for owner in 1...random.number(1...3) {
                    call.owner = CallerID(nameHash: UInt64(10 - owner))
                    for number in [0, 7, UInt64.max].suffix(random.number(1...3)) {
                        call.number = number
                        table.note(call, (Version(rawValue: 1), []))
                        expected.append(call)
                    }
                }
            }
            var copied: [CallID] = []
            var cursor: DeduplicationPage.Cursor?
            repeat {
                let page = table.page(at: cursor, maxBytes: maxBytes)
                copied += page.calls.filter { $0.began == 1_000_000 }
                cursor = page.next
                table.raiseCutoff(to: table.cutoff + 1)
                for _ in 0..<(random.chance(0.3) ? 40 : 0) {
                    let call = CallID(client: random.next(), number: 1, firstOpen: 0, began: table.cutoff + 1)
                    table.note(call, (Version(rawValue: 2), []))
                }
            } while cursor != nil
            #expect(copied.count == expected.count && Set(copied) == Set(expected), "seed \(seed)")
        }
    }

    @Test func copyOfBusyClientEndsAndShiftsNoOutcomes() {
        var source = DeduplicationTable(seed: 1)
        var copy = DeduplicationTable(seed: 2)
        var calls: [CallID] = []
        func write(count: Int, isStreamed: Bool) {
            for _ in 0..<count {
                let call = CallID(client: 1, number: UInt64(calls.count), firstOpen: 0, began: 5)
                let outcome: Outcome = (Version(rawValue: call.number + 1), [])
                calls.append(call)
                source.note(call, outcome)
                if isStreamed { copy.note(call, outcome) }
            }
        }
        write(count: 200, isStreamed: false)
        write(count: 20, isStreamed: true)
        var cursor: DeduplicationPage.Cursor?
        var copiedCount = 0
        repeat {
            let page = source.page(at: cursor, maxBytes: 1000)
            #expect(page.bytes.count <= 1000)
            write(count: 20, isStreamed: true)
            _ = page.bytes.withUnsafeBytes { copy.merge($0) }
            copiedCount += page.calls.count
            cursor = page.next
        } while cursor != nil && copiedCount < 1000
        copy.checkInvariants()
        let moveCount = copy.moveCount
        let differing = calls.filter { copy.knowledge(of: $0) != source.knowledge(of: $0) }
        #expect(copiedCount == 220 && moveCount == 0 && differing.isEmpty)
    }

    @Test(arguments: [false, true])
    func largeTableGrowsInSmallStepsAndAgreesWithTheModel(isInterruptedByCutoff: Bool) {
        let growthStart = UInt64(DeduplicationTable.minSlotsForGrowthSteps / 2)
        var random = SeededRandom(seed: 1)
        var table = DeduplicationTable(seed: 1)
        var model = Model()
        var calls: [CallID] = []
        var largestStepBytes = 0
        // Add more clients than the slots can hold without growing.
        let lastTime = 2 * growthStart + 1
        for time in 1...lastTime {
            let call = CallID(client: random.next(), number: 1, firstOpen: 0, began: time)
            let outcome: Outcome = (Version(rawValue: time), [])
            let bytesBefore = table.bytes
            table.note(call, outcome)
            model.note(call, outcome)
            calls.append(call)
            if time > growthStart { largestStepBytes = max(largestStepBytes, table.bytes - bytesBefore) }
            if isInterruptedByCutoff, time == growthStart + 100 {
                table.raiseCutoff(to: growthStart / 2)
                model.raiseCutoff(to: growthStart / 2)
            }
        }
        table.checkInvariants()
        let differing = calls.filter { table.knowledge(of: $0) != model.find($0) }
        #expect(differing.isEmpty)
        #expect(largestStepBytes < 8192)
        table.raiseCutoff(to: lastTime)
        let bytes = table.bytes
        #expect(bytes == 0)
    }

    @Test func mergingKnownCallsTakesNoMemory() {
        var table = DeduplicationTable(seed: 1)
        for client in 1...100 as ClosedRange<UInt64> {
            table.note(CallID(client: client, number: 1, firstOpen: 0, began: 5), (Version(rawValue: client), []))
        }
        let bytesBefore = table.bytes
        let page = table.page(at: nil, maxBytes: .max)
        let isMerged = page.bytes.withUnsafeBytes { table.merge($0) }
        let bytesAfter = table.bytes
        #expect(isMerged && bytesAfter == bytesBefore)
    }

    @Test func aCopyHasTheRefusedSteps() {
        let call = CallID(client: 1, number: 1, firstOpen: 1, began: 5)
        let step = RefusedStep(isInOtherwise: true, index: 127, counter: .min, ttlMillisecondsRemaining: .max)
        var source = DeduplicationTable(seed: 1)
        var copy = DeduplicationTable(seed: 2)
        step.encoded().withUnsafeBytes { response in
            CallResult.refusalMark.withUnsafeBytes { mark in
                source.note(call, version: Version(rawValue: 1), CallResult(response: response, references: mark))
            }
        }
        _ = source.page(at: nil, maxBytes: .max).bytes.withUnsafeBytes { copy.merge($0) }
        var kept = KeptResponse.forgotten
        if case .known(_, let response) = copy.find(call) { kept = response }
        #expect(kept.refusedStep == step && kept.whole(in: nil) == nil)
    }

    @Test func closedCallsTakeNoMemory() {
        var table = DeduplicationTable(seed: 1)
        for number in 1...10_000 as ClosedRange<UInt64> {
            let call = CallID(client: 1, number: number, firstOpen: number - min(number, 3), began: number)
            table.note(call, (Version(rawValue: number), []))
        }
        let bytes = table.bytes
        #expect(bytes < 2000)
    }

    @Test func bytesThatAreNoPartAreRefused() {
        var source = DeduplicationTable(seed: 1)
        source.note(CallID(client: 1, number: 1, firstOpen: 1, began: 5), (Version(rawValue: 1), []))
        let part = source.page(at: nil, maxBytes: .max).bytes
        for bytes in [[], Array(part.prefix(7)), Array(part.dropLast()), part.map { _ in 0 }] {
            var table = DeduplicationTable(seed: 2)
            let isMerged = bytes.withUnsafeBytes { table.merge($0) }
            #expect(!isMerged)
        }
    }
}
