import KVMetadata
import Testing

@Suite struct SecretRotationTests {
    @Test func onlyNeighbouringStagesAcceptEachOther() {
        let stages = ["old", "old\nnew", "new\nold", "new"].map(ClusterSecret.init)
        let claim = ClusterSecret.Claim(
            cluster: "c",
            node: "n1",
            process: 1,
            server: "n2",
            serverChallenge: [1],
            clientChallenge: [2]
        )
        for (first, client) in stages.enumerated() {
            for (second, server) in stages.enumerated() {
                let isMutual =
                    server.accepts(client.proof(of: claim, by: .client), of: claim, by: .client)
                    && client.accepts(server.proof(of: claim, by: .server), of: claim, by: .server)
                #expect(isMutual == (abs(first - second) <= 1), "stages \(first) and \(second)")
            }
        }
    }
}
