internal import KVHistory
internal import KVSharding

extension Scenario {
    /// A disk that needs time for what it writes, so that the log falls behind and may drop records.
    package struct SlowDisk: Sendable {
        package var bytesPerSecond: Int
        /// What may wait for it in memory.
        package var bufferBytes: Int
    }

    /// All machines lose their power, and one node then stays away for longer than a durable cluster waits.
    package enum Outage: Sendable, CaseIterable {
        case staysDown
        /// It starts again, but reaches no other node.
        case restartsCutOff
        /// It keeps its power, and reaches no other node.
        case runsCutOff
    }

    /// Draws the level of durability, the event loops, the disks' speeds, and the faults that end in a recovery.
    mutating func drawDurability() {
        var random = SeededRandom.stream(40, of: seed)
        func pause(_ chance: Double) -> ClosedRange<Int>? {
            let mean = random.number(600...3000)
            return random.chance(chance) ? mean / 4...2 * mean : nil
        }
        loopCount = random.chance(0.5) ? 1 : random.number(2...3)
        (rates.killOfAll, rates.stopsInTurn) = (pause(hasDisks ? 0.3 : 0.05), pause(0.2))
        isDurable = random.chance(0.65)
        if random.chance(0.5) { flushMilliseconds = UInt64(random.number(100...500)) }
        guard hasDisks else { return }
        rates.level = pause(0.2)
        if random.chance(0.25) {
            let scale = load.contents.valueBytesMax > 0 ? 100 : 1
            for name in nodes where random.chance(0.6) {
                slowDisks[name] = SlowDisk(
                    bytesPerSecond: scale * random.number(5...200) * 1000,
                    bufferBytes: scale * random.number(8...64) << 10
                )
            }
        }
        guard nodes.count > 1, standstill == nil, random.chance(0.1) else { return }
        standstill = Standstill(
            startMilliseconds: UInt64(random.number(500...milliseconds - 500)),
            milliseconds: UInt64(random.number(33...40)) * leaseMilliseconds,
            stallsCopies: false,
            outage: Outage.allCases.randomElement(using: &random)
        )
    }
}
