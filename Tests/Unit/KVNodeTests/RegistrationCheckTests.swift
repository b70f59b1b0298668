import KVCore
import KVMetadata
import KVRegistry
import KVShardMap
import KVWire
import Testing

@testable import KVNode

@Suite struct RegistrationCheckTests {
    private let admission = RegistrationCheck(
        node: "n1",
        registry: "here",
        entries: [
            .init(key: "cluster", value: ClusterIdentity(name: "ours", shardCount: 1, secret: "").json, revision: 1),
            .init(key: "node/n1", value: [], revision: 5),
        ]
    )

    private func objection(_ node: String, of cluster: String, revision: UInt64) -> String {
        var hello = Hello(serverTimeMilliseconds: 0, limits: Limits(), node: node, serverVersion: "", mapEpoch: 0)
        hello.cluster = cluster
        hello.registryRevision = revision
        return admission.objection(of: hello)?.message ?? "none"
    }

    @Test func runningServersObject() {
        #expect(objection("n2", of: "ours", revision: 5) == "none")
        #expect(objection("n1", of: "theirs", revision: 6) == "none")
        #expect(objection("n1", of: "ours", revision: 5).contains("already running"))
        #expect(objection("n2", of: "ours", revision: 6).contains("has lost writes"))
    }

    @Test func anEmptiedEtcdIsKnownUnderAnyAddress() {
        var hello = Hello(serverTimeMilliseconds: 0, limits: Limits(), node: "n2", serverVersion: "", mapEpoch: 0)
        hello.cluster = "ours"
        hello.registry = RegistrationCheck.hash(ofRegistry: "etcd://a:1/first")
        #expect(RegistrationCheck(node: "n1", registry: "etcd://b:1/first", entries: []).objection(of: hello) != nil)
        #expect(RegistrationCheck(node: "n1", registry: "etcd://a:1/second", entries: []).objection(of: hello) == nil)
    }

    @Test func aDiskThatIsNewerThanTheRegistryObjects() {
        #expect(admission.objection(ofDisk: 5) == nil)
        #expect(admission.objection(ofDisk: 6)?.needsRebuild == true)
    }

    @Test(arguments: ["ours", "theirs"]) func onlyItsOwnClusterCanLeaveADiskOut(cluster: String) throws {
        var copy = RegistryCopy()
        copy.generation = 0
        for entry in admission.entries { _ = copy.take(entry) }
        let identity = ClusterIdentity(name: cluster, shardCount: 1, secret: "")
        let entry = RegistryEntry(key: "cluster", value: identity.json, revision: RegistryGeneration.base(of: 2) + 1)
        let rebuilt = RegistrationCheck(node: "n1", registry: "here", entries: [entry])
        let objection = try #require(rebuilt.objection(of: copy))
        #expect(objection.isLeftOut == (cluster == "ours"))
        #expect(objection.message.contains("check --registry") == (cluster == "theirs"))
    }

    @Test func aDiskThatARebuildDidNotKnowMustJoinAsNew() {
        let base = RegistryGeneration.base(of: 2)
        let entries = [RegistryEntry(key: "cluster", value: [], revision: base + 1)]
        let rebuilt = RegistrationCheck(node: "n4", registry: "etcd://a:1/first", entries: entries)
        #expect(rebuilt.objection(ofDisk: 0) == nil)
        #expect(rebuilt.objection(ofDisk: 6)?.isLeftOut == true)
        #expect(rebuilt.objection(ofDisk: base + 2)?.needsRebuild == true)
    }
}
