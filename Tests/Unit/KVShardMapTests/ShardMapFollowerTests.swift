import KVShardMap
import Testing

@Suite struct MapEpochTests {
    @Test func declaredEpochOverridesFileModificationTime() {
        #expect(MapEpoch.number(declared: 3, modifiedAtMilliseconds: 50, current: 1, now: 100) == 3)
        #expect(MapEpoch.number(declared: 3, modifiedAtMilliseconds: 50, current: nil, now: 100) == 3)
    }

    @Test func epochDefaultsToModificationTimeOrCurrentPlusOne() {
        #expect(MapEpoch.number(declared: nil, modifiedAtMilliseconds: 50, current: nil, now: 100) == 50)
        #expect(MapEpoch.number(declared: nil, modifiedAtMilliseconds: 50, current: 7, now: 100) == 50)
        #expect(MapEpoch.number(declared: nil, modifiedAtMilliseconds: 50, current: 50, now: 100) == 51)
        #expect(MapEpoch.number(declared: nil, modifiedAtMilliseconds: 999_999, current: 7, now: 100) == 60_100)
        #expect(
            MapEpoch.number(declared: nil, modifiedAtMilliseconds: 5, current: .max, now: .max) == UInt64(Int64.max)
        )
    }

    @Test func mapChangeIsRejectedAtMaximumEpoch() throws {
        let maxEpoch = UInt64(Int64.max)
        for modified in [0, 5, .max] as [UInt64] {
            let number = MapEpoch.number(declared: nil, modifiedAtMilliseconds: modified, current: maxEpoch, now: .max)
            #expect(number == maxEpoch)
        }
        var reloader = ShardMapReloader()
        func observe(_ text: String) -> ShardMapReloader.Event {
            reloader.observe(content: .success(Array(text.utf8)), modifiedAtMilliseconds: 1000, now: 5000)
        }
        guard case .changed(_, maxEpoch) = observe(ShardMapFollowerTests.text("n1", epoch: maxEpoch)),
            case .refused(let error) = observe(ShardMapFollowerTests.text("n2"))
        else {
            Issue.record("the map was accepted")
            return
        }
        #expect(error.description == "epoch: \(maxEpoch) is not above \(maxEpoch), the epoch of the map in force")
    }
}

@Suite struct ShardMapFollowerTests {
    static func text(_ member: String, epoch: UInt64? = nil, numShards: Int = 1) -> String {
        let epochJSON = epoch.map { "\"epoch\":\($0)," } ?? ""
        return """
            {\(epochJSON)"numShards":\(numShards),"nodes":{"n1":{"address":"h","port":1},"n2":{"address":"h","port":2}},
            "shards":{"1":["\(member)"]}}
            """
    }

    private var reloader = ShardMapReloader()

    private mutating func observe(_ text: String, modified: UInt64 = 1000, now: UInt64 = 5000) -> ShardMapReloader.Event
    {
        reloader.observe(content: .success(Array(text.utf8)), modifiedAtMilliseconds: modified, now: now)
    }

    private func changed(_ text: String, epoch: UInt64) throws -> ShardMapReloader.Event {
        .changed(try map(text), epoch: epoch)
    }

    @Test mutating func mapWithoutEpochDerivesItFromFileModificationTime() throws {
        #expect(try observe(Self.text("n1")) == changed(Self.text("n1"), epoch: 1000))
        // Touching the file or changing whitespace does not change the map.
        #expect(observe(Self.text("n1"), modified: 2000) == .unchanged)
        #expect(observe(Self.text("n1") + "\n", modified: 3000) == .unchanged)
        #expect(reloader.epoch == 1000)
        #expect(try observe(Self.text("n2"), modified: 4000) == changed(Self.text("n2"), epoch: 4000))
        // An old modification time, as after `cp -p`, still increases the epoch. A time in the far future is capped.
        #expect(try observe(Self.text("n1"), modified: 10) == changed(Self.text("n1"), epoch: 4001))
        #expect(try observe(Self.text("n2"), modified: .max) == changed(Self.text("n2"), epoch: 65_000))
    }

    @Test mutating func declaredEpochMustIncrease() throws {
        #expect(try observe(Self.text("n1", epoch: 7)) == changed(Self.text("n1", epoch: 7), epoch: 7))
        guard case .refused(let error) = observe(Self.text("n2", epoch: 7)) else {
            Issue.record("the map was accepted")
            return
        }
        #expect(error.description == "epoch: 7 is not above 7, the epoch of the map in force")
        #expect(try observe(Self.text("n2", epoch: 8)) == changed(Self.text("n2", epoch: 8), epoch: 8))
        #expect(try observe(Self.text("n2", epoch: 9)) == changed(Self.text("n2", epoch: 9), epoch: 9))
        guard case .refused = observe(Self.text("n2", epoch: 8)) else {
            Issue.record("a lower epoch was accepted")
            return
        }
        #expect(reloader.epoch == 9)
        // Without a declared epoch, the modification time becomes the epoch. A lower declared epoch is then refused.
        #expect(try observe(Self.text("n1"), modified: 1000) == changed(Self.text("n1"), epoch: 1000))
        guard case .refused(let staleEpochError) = observe(Self.text("n2", epoch: 10)) else {
            Issue.record("the map was accepted")
            return
        }
        #expect(staleEpochError.description == "epoch: 10 is not above 1000, the epoch of the map in force")
    }

    @Test mutating func omittingEpochFromUnchangedMapKeepsCurrentEpoch() throws {
        _ = observe(Self.text("n1", epoch: 7))
        #expect(observe(Self.text("n1")) == .unchanged)
        #expect(reloader.epoch == 7)
    }

    @Test mutating func invalidMapIsRejectedAndLastValidMapIsKept() throws {
        let good = Self.text("n1")
        _ = observe(good)
        for bad in ["", "{}", "null", String(good.dropLast(5)), Self.text("n9"), Self.text("n1", numShards: 2)] {
            guard case .refused = observe(bad) else {
                Issue.record("the map was accepted: \(bad)")
                return
            }
            #expect(observe(bad) == .unchanged, "reported once")
            #expect(try reloader.map == map(good))
        }
        #expect(observe(good) == .restored)
        guard case .refused = observe("{}") else {
            Issue.record("the repeated error was not reported")
            return
        }
        #expect(try observe(Self.text("n2"), modified: 2000) == changed(Self.text("n2"), epoch: 2000))
    }

    @Test mutating func anUnreadableFileIsReportedOnce() throws {
        let error = ShardMapError(faults: [.init(place: "m.json", message: "gone")])
        func observeFailure(_ reloader: inout ShardMapReloader) -> ShardMapReloader.Event {
            reloader.observe(content: .failure(error), modifiedAtMilliseconds: 0, now: 1)
        }
        #expect(observeFailure(&reloader) == .refused(error))
        #expect(observeFailure(&reloader) == .unchanged)
        #expect(reloader.map == nil)
        #expect(try observe(Self.text("n1")) == changed(Self.text("n1"), epoch: 1000))
    }

    /// Restoring the valid content clears the error, even though the current map does not change.
    @Test mutating func revertingInvalidFileReportsRestoredOnce() {
        _ = observe(Self.text("n1"))
        guard case .refused = observe("{") else {
            Issue.record("a syntax error is refused")
            return
        }
        #expect(observe("{") == .unchanged)
        #expect(observe(Self.text("n1")) == .restored)
        #expect(observe(Self.text("n1")) == .unchanged)
    }

    /// For any sequence of files, the epoch never decreases, every change increases it, and the current map always
    /// comes from one of the files.
    @Test mutating func epochNeverDecreases() throws {
        var random = SeededRandom(seed: 3)
        for _ in 0..<2000 {
            let before = reloader
            let epoch = Bool.random(using: &random) ? nil : UInt64.random(in: 0...20_000, using: &random)
            let text = Self.text(Bool.random(using: &random) ? "n1" : "n2", epoch: epoch)
            let modified = UInt64.random(in: 0...20_000, using: &random)
            let now = UInt64.random(in: 0...20_000, using: &random)
            switch observe(text, modified: modified, now: now) {
            case .changed(let next, let number):
                #expect(before.map == nil || number > before.epoch)
                #expect(reloader.epoch == number)
                #expect(try next == map(text))
            case .unchanged, .restored, .refused:
                #expect(reloader.epoch == before.epoch)
                #expect(before.map.map { reloader.map?.hasSameContent(as: $0) == true } ?? false)
            }
        }
    }
}
