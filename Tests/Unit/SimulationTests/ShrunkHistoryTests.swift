import KVMembership
import Simulation
import TestTiers
import Testing

/// Histories that `scripts/test.sh simulate` has shrunk (docs/internals/testing.md, "Shrinking").
@Suite(.slow) struct ShrunkHistoryTests {
    /// Returns the symptoms of a history.
    private func replay(_ text: String, without rules: Ablation...) throws -> [Finding.Symptom] {
        let trace = try Trace(text)
        var scenario = Scenario(trace)
        scenario.ablations = Set(rules)
        let report = SimulatedHistory(scenario).run()
        // A name that the simulation no longer has would go unnoticed.
        #expect(report.trace.features == trace.features)
        #expect(Set(report.trace.steps.map(\.name)) == Set(trace.steps.map(\.name)))
        return report.findings.map(\.symptom)
    }

    @Test func aStepDoesTheSameWhenOthersAreLeftOut() throws {
        /// The method and the key of each call's first request.
        func requests(_ numbers: some Sequence<Int>, beside others: String = "") throws -> [Int: [Substring]] {
            let calls = numbers.map { "c1.1:\($0)@\(200 * $0)" }.joined(separator: " ")
            let scenario = Scenario(try Trace("seed=1 until=2000 \(calls) \(others)"))
            var requests: [Int: [Substring]] = [:]
            _ = SimulatedHistory(scenario, isLogging: true).run { event in
                guard case .log(let step, _, let text) = event, !step.isFault else { return }
                if requests[step.number] == nil { requests[step.number] = Array(text.split(separator: " ")[2...3]) }
            }
            return requests
        }
        let few = try requests([2, 5, 6, 8, 9])
        #expect(few.count == 5 && Set(few.values).count > 1)
        #expect(try requests(1...9, beside: "slowLinks:0@1").filter { few[$0.key] != nil } == few)
    }

    /// R9: n2 is dropped with a Set that nobody else got. It joins, receives the key's previous Set again, and is
    /// dropped once more before its catch-up has begun.
    @Test func aSuspectOutlastsAnInterruptedJoin() throws {
        let trace = """
            seed=90000313 until=3946 reordering shortStalls:0@0 pausesInTurn:0@887 retransmissions:1@1284
            c2.2:12@1611 c2.2:16@1835 retransmissions:3@3330 pausesInTurn:1@3499
            """
        #expect(try replay(trace) == [])
    }

    /// The operator gives up both members, and a later view still names them.
    @Test func aCopyThatWasGivenUpDoesNotCount() throws {
        let trace = """
            seed=116008979 until=7000 lastPowerCut recordSizes sizes smallPages workingMemory stop:0@528
            returnAfterTurnover:0@528 killOfAll:0@1075 killOfAll:5@4031 stop:6@5052 advisedRecover:3@5160
            """
        #expect(try replay(trace) == [])
    }

    /// The node that copies has fewer tombstones than its sources.
    @Test func aCopyIsComparedWithItsSource() throws {
        let trace = """
            seed=116005221 until=110 sizes stutteringCopy littleMemory:0@0 idle.2:0@1
            """
        #expect(try replay(trace) == [])
    }

    /// The faults end while the registry is lost, and the nodes have not read their disks yet.
    @Test func theOperatorDoesNotStartOverTooEarly() throws {
        let trace = """
            seed=116010148 timing=1 until=14947 sizes wrongClockAtBoot:0@55 returnAfterTurnover:0@586
            lostRegistry:0@4087 wrongClockAtBoot:7@4387 wrongClockAtBoot:8@5017 wrongClockAtBoot:18@11145
            wrongClockAtBoot:23@14177
            """
        #expect(try replay(trace) == [])
    }

    /// A new node registers, and loses its power before it has saved its copy of the registry.
    @Test func aNodeThatNoRebuildKnewJoinsAsNew() throws {
        let trace = """
            seed=116005733 until=6375 lostRegistry:0@3576 registryOutage:4@3584 killOfAll:0@3811 powerCut:0@4264
            registryOutage:5@4291 newAddress:1@4701
            """
        #expect(try replay(trace) == [])
    }

    /// A Set without an id is held by one fault, which ends while another holds packets at random.
    @Test func aHeldWriteArrivesOnlyOnce() throws {
        let trace = """
            seed=2069981649 until=4652 aimedFaults smallestClients transactions messageLoss:1@772
            messageLoss:4@1997 c3.1:70@2183 bank.2:7@2267 bank.1:5@2577 messageLoss:6@3052
            """
        #expect(try replay(trace) == [])
    }

    /// A node drains while a subscriber's command is under way. A busy poll would let no simulated time pass.
    @Test func aSubscriberDoesNotSpinInADrain() {
        #expect(SimulatedHistory(Scenario(seed: 2_859_259_589)).run().findings.isEmpty)
    }

    /// A slow flush ends, and the writes that have waited for it fill the memory within 7 ms.
    @Test func aBurstIsNotRefusedForRemovableTombstones() {
        #expect(SimulatedHistory(Scenario(seed: 99_201_775)).run().findings.isEmpty)
    }

    /// A burst of deletes fragments a follower's memory, and the primary's heartbeat arrives before the next sweep.
    @Test func aFollowerCompactsItsMemoryBeforeItReportsThatItIsFull() throws {
        let trace = """
            seed=105003209 until=17780 counter lastPowerCut lastingLimit loops oneLargeShard recordSizes
            reordering sizes replacedDisk:4@17436 nearLimit.1:5@18332
            """
        #expect(try replay(trace) == [])
    }

    /// After a power cut, a write's id is below the cutoff. The primary hands over its role while a follower forwards
    /// the write, and only the former primary's answer shows that the write was not executed.
    @Test func aHandoverLeavesNoForwardedWriteInDoubt() throws {
        let trace = """
            seed=107000255 timing=1 until=2634 newAddress shortStalls sizes slowCopies smallPages badNetwork:0@0
            crash:0@17 c1.1:1@63 rolledBackDisk:0@512 lostRegistry:0@530 lostHost:0@2634 c1.1:3@2668
            """
        #expect(try replay(trace) == [])
    }

    /// Only a listing sees a delete, and then the cluster's only disk is replaced by an earlier snapshot.
    @Test func aRolledBackDiskExplainsADeleteThatOnlyAListingHasSeen() throws {
        let trace = """
            seed=2859259473 until=3091 aimedFaults watch slowFlushes:0@347 slowFlushes:1@750 c1.1:32@1055 c1.1:33@1109
            rolledBackDisk:0@1305 c1.1:42@1430 c1.1:53@1914 c1.1:56@2043 lister.1:3@2130 c1.1:62@2333
            """
        #expect(try replay(trace) == [])
    }

    /// A script has a century to live, and its primary boots with a clock in the year 2116.
    @Test func aClockFarAheadShortensNoTimeToLive() throws {
        let trace = """
            seed=90000226 until=2458 age redis redisData.1:11@2127 wrongClockAtBoot:0@2419
            """
        #expect(try replay(trace) == [])
    }

    /// S5: all memories are lost. n3 returns first, with a clock that is behind, and then a Set's duplicate arrives.
    @Test func aCutoffFollowsTheClocksOfThoseThatJoin() throws {
        let trace = """
            seed=91000233 until=3694 oneMachine lateRetries:0@0 c2.2:2@120 c2.2:4@232 wrongClockAtBoot:0@1545
            """
        #expect(try replay(trace) == [])
    }

    /// A new shard loses its only member. The winner of the recovery loses its power before it begins the new log.
    @Test func aShardThatNeverAcceptedWritesSurvivesTwoPowerCuts() throws {
        let trace = """
            seed=103001521 until=3322 aimedFaults clocks shortStalls:0@0 badNetwork:0@0 slowCopies:0@0
            replacedDisk:0@153 replacedDisk:1@793
            """
        #expect(try replay(trace) == [])
    }

    /// A restarted node has heard a majority of clocks, and gets a value with a TTL before its next tick. After a power
    /// cut, the shard continues from that node's disk.
    @Test func aValueThatArrivesJustAfterARestartExpiresOnTime() throws {
        let trace = """
            seed=104000166 until=2707 counter oneMachine redis smallestClients littleMemory:0@0 slowCopies:0@0
            idle.5:0@1 idle.2:0@1 idle.1:0@1 c1.1:0@9 c1.1:1@15 c1.1:2@28 crash:0@29 c1.1:3@32 c1.1:4@74
            c1.1:5@87 counter.1:0@100 c1.1:6@116 c1.1:7@138 c1.1:33@609 counter.2:4@617 c1.1:34@627 c1.1:35@639
            c1.1:36@667 c1.1:37@680 counter.1:4@683 c1.1:38@688 c1.1:39@714 c1.1:40@720 c1.1:41@741 c1.1:42@754
            c1.1:43@773 counter.2:5@775 counter.1:5@787 c1.1:44@795 c1.1:45@812 c1.1:46@827 c1.1:47@840
            c1.1:48@864 c1.1:49@881 c1.1:50@893 c1.1:51@911 counter.1:6@926 counter.2:6@930 c1.1:52@932
            c1.1:53@958 c1.1:54@971 c1.1:55@975 c1.1:56@997 c1.1:57@1019 c1.1:58@1045 c1.1:59@1067 c1.1:60@1085
            counter.2:7@1093 c1.1:61@1105 c1.1:62@1122 c1.1:63@1127 counter.2:8@1136 c1.1:64@1142
            counter.1:7@1151 c1.1:65@1165 c1.1:66@1177 c1.1:67@1194 c1.1:68@1215 c1.1:69@1230 counter.2:9@1231
            c1.1:70@1242 partition:0@1249 counter.1:8@1270 counter.2:10@1371 crash:1@1482 c1.1:71@1493
            c1.1:72@1506 c1.1:73@1527 c1.1:74@1546 c1.1:75@1569 replacedDisk:0@2676
            """
        #expect(try replay(trace) == [])
    }

    /// A client reads a value that was written after its WATCH. A recovery undoes that write before its EXEC.
    @Test func aRecoveryAbortsAWatchedTransaction() throws {
        let trace = """
            seed=99201660 until=5544 aimedFaults oneLargeShard redis reordering sizes shortStalls:0@0
            messageLoss:0@199 redisSwapper.2:0@336 redisSwapper.2:1@890 redisSwapper.1:1@971 crash:0@1963
            redisSwapper.1:2@4523
            """
        #expect(try replay(trace) == [])
    }

    /// The only member restarts between the WATCH and the EXEC of one pipeline. The recovery loses nothing.
    @Test func theRedisModelExpectsARecoveryToAbortAWatchedTransaction() {
        #expect(SimulatedHistory(Scenario(seed: 110_000_462)).run().findings.isEmpty)
    }

    /// A node promises the next generation, and the rebuild ends, while the node's start is reading the registry.
    @Test func aWaitingNodeIsNotLeftOutOfItsOwnRebuild() {
        #expect(SimulatedHistory(Scenario(seed: 112_002_206)).run().findings.isEmpty)
    }

    /// A joining replica applies a delete, and then wins a recovery with an empty copy.
    @Test func anIncompleteCopyMayResembleAnEarlyStateOfItsShard() {
        #expect(SimulatedHistory(Scenario(seed: 112_001_487)).run().findings.isEmpty)
    }

    /// Both members restart. While the owner waits for their leases, the shard map moves the shard to the other node.
    @Test func aNewOwnerDoesNotRestartTheWaitOfARecovery() throws {
        let trace = """
            seed=115005636 until=3724 mapChange:0@475 mapChange:2@1092 killOfAll:0@1155 mapChange:8@3214
            """
        #expect(try replay(trace) == [])
    }

    /// After a recovery, the shard needs a second member, which must copy 176 records with one record in each page.
    @Test func smallPagesDoNotKeepAHealedShardBelowItsMinimum() throws {
        let trace = """
            seed=115005146 until=3500 sizes slices smallPages shortStalls:0@0 badNetwork:0@0
            returnAfterTurnover:0@51 wrongClockAtBoot:0@641 wrongClockAtBoot:2@2681 wrongClockAtBoot:3@3377
            """
        #expect(try replay(trace) == [])
    }

    /// A joining replica becomes a member while the lone member still waits for the lease of a dropped one.
    @Test func aViewWithoutEntriesEndsNoLease() {
        #expect(SimulatedHistory(Scenario(seed: 115_009_890)).run().findings.isEmpty)
    }

    /// A snapshot costs a write. Then that disk is lost, and an operator accepts the older copy that has the write.
    @Test func anAcceptedLossMayBringBackAWriteThatASnapshotHasCost() throws {
        let trace = """
            seed=115011336 until=12649 rollback:0@0 rolledBackDisk:0@534 c2.2:7@548 readErrors:0@1916
            c2.2:31@17584 lostHost:0@22220
            """
        #expect(try replay(trace) == [])
    }

    /// The disks of all three members are replaced by snapshots, and the only one with the newest writes is damaged.
    @Test func aSnapshotOfADamagedDiskIsDamaged() {
        #expect(SimulatedHistory(Scenario(seed: 115_011_187)).run().findings.isEmpty)
    }

    /// A planner resumes after a stall, and takes a removed node out of the map just after it has become a member.
    @Test func aRemovalWaitsForAMemberThatTheMapLacks() {
        #expect(SimulatedHistory(Scenario(seed: 116_020_737)).run().findings.isEmpty)
    }

    /// The only node numbers a view by a clock that is 12 years ahead, and loses power before it has saved the view.
    @Test func aRebuildNeedNotExceedAViewThatCommittedNothing() throws {
        let trace = """
            seed=116014725 until=4487 c1.1:0@20 killOfAll:0@708 clockJump:0@1102 death:1@1164
            lostRegistry:0@2700
            """
        #expect(try replay(trace) == [])
        #expect(SimulatedHistory(Scenario(seed: 116_014_725)).run().findings.isEmpty)
    }

    /// A rebuild assumes that a joining replica has become the only member, but its copy is incomplete.
    @Test func aRebuildCompletesNoCopy() {
        // This seed reaches that state only with views that are not durable.
        let report = SimulatedHistory(Scenario(seed: 116_019_186)).run(prepare: { $0.isLevelLowered = true })
        #expect(report.findings.isEmpty)
    }

    /// A shard needs a third replica, which would fill its node beyond 80 %.
    @Test func aMissingReplicaIsPlacedOnceThereIsRoom() {
        #expect(SimulatedHistory(Scenario(seed: 116_013_749)).run().findings.isEmpty)
    }

    /// An operator gives up a node needlessly, and the request is carried out just after the faults have ended.
    @Test func aHastyRecoverIsNoSignOfAWait() {
        #expect(SimulatedHistory(Scenario(seed: 116_024_450)).run().findings.isEmpty)
    }

    /// A full member stops while the registry is away. Writes then wait for the failover, and not for memory.
    @Test func aSilentMemberIsNotReportedAsFull() throws {
        let trace = """
            seed=555388549 until=1200 clocks fullMemory sizes slices registryOutage:0@263
            returnAfterTurnover:0@315 c1.1:12@554
            """
        #expect(try replay(trace) == [])
    }

    /// R10: the power fails while a new shard has only its first member, and one of the joiners never returns.
    @Test func aShardThatNeverAcceptedWritesWaitsForNoJoiner() throws {
        #expect(try replay("seed=2750 until=163 slowCopies:0@0 lostHost:0@163") == [])
    }

    /// L1: a Lock finds the lock free while a follower lacks memory. A second one arrives just after that shortage.
    @Test func aLockThatWaitsForMemoryIsNotOvertaken() throws {
        let trace = """
            seed=123064927 until=905 lock replicatingClients sizes shortStalls:0@0 littleMemory:0@0
            badNetwork:0@0 idle.1:0@1 c1.2:1@61 c1.2:7@468 c3.1:5@585 lock.1:3@762 lock.3:2@804
            """
        #expect(try replay(trace) == [])
    }

    #if ABLATIONS
        /// A Set has succeeded, and a different one with its id follows at another node.
        @Test func aUsedIDIsRefused() throws {
            let trace = """
                seed=2 until=2812 reuser.1:0@1840
                """
            #expect(try replay(trace) == [])
            #expect(try replay(trace, without: .deduplication).contains(.wrongAnswer))
        }

        /// A Set is acknowledged. Then all machines lose their power, and one never returns.
        @Test func aViewClaimsNoMoreCopiesThanThereAre() throws {
            let trace = """
                seed=4 until=187 c1.1:0@151 lostHost:0@187
                """
            #expect(try replay(trace) == [])
            #expect(try replay(trace, without: .holders).contains(.tooFewHolders))
        }
    #endif
}
