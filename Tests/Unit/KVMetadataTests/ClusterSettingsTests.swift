import KVCore
import KVMetadata
import KVShardMap
import Testing

@Suite struct ClusterSettingsTests {
    private let small = ClusterSettings(durability: .memory, limits: Limits(maxKeyBytes: 100, maxValueBytes: 1000))

    @Test func theyRememberTheirGreatestLimitsInTheRegistry() throws {
        let settings = small.applying(SettingsChange(maxKeyBytes: 10, maxValueBytes: 5000))
            .applying(SettingsChange(maxValueBytes: 2000))
            .recording(NodeCapacity(node: "n1", hasDisk: true, requestBytes: 1 << 20))
        #expect(settings.limits == Limits(maxKeyBytes: 10, maxValueBytes: 2000))
        #expect(settings.storedLimits == Limits(maxKeyBytes: 100, maxValueBytes: 5000))
        #expect(try ClusterSettings(json: settings.json) == settings)
    }

    @Test func aNodeNeedsADiskAndMemoryForTheLargestRequest() {
        let node = NodeCapacity(node: "n1", hasDisk: false, requestBytes: small.limits.maxPayloadBytes)
        #expect(small.objection(to: node) == nil)
        #expect(
            small.applying(SettingsChange(durability: .durable)).objection(to: node)?.contains("--data-dir") == true
        )
        #expect(
            small.applying(SettingsChange(maxValueBytes: 1001)).objection(to: node)?.contains("--max-memory") == true
        )
    }

    @Test func theFormatOnlyGrowsAndEachNodeMustHaveIt() throws {
        func node(_ formats: ClosedRange<Int>) -> NodeCapacity {
            NodeCapacity(node: "n1", hasDisk: true, requestBytes: 1 << 20, formats: formats)
        }
        let first = ClusterSettings(durability: .memory, limits: small.limits, format: 7).recording(node(7...8))
        let raised = first.applying(SettingsChange(format: 8))
        #expect(first.format == 7 && raised.format == 8 && raised.applying(SettingsChange(format: 7)) == raised)
        #expect(first.objection(to: node(6...7)) == nil && raised.objection(to: node(7...8)) == nil)
        #expect(raised.objection(to: node(6...7))?.contains("too new") == true)
        #expect(first.objection(to: node(8...9))?.contains("--upgrade-format") == true)
        #expect(try ClusterSettings(json: raised.json) == raised)
    }

    @Test(arguments: [0, Limits.largestPayloadBytes, .max]) func noClusterHasTheValueLimit(bytes: Int) {
        let settings = small.applying(SettingsChange(maxValueBytes: bytes))
        #expect(settings.fault != nil)
        #expect(throws: RegistryValueError.self) { try ClusterSettings(json: settings.json) }
    }
}
