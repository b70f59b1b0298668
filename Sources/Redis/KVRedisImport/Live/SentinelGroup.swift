import KVOperations

/// The sentinels that watch one primary.
struct SentinelGroup {
    private static let channel = "__sentinel__:hello"

    let name: String
    private let address: SourceAddress
    private var sentinels: [Endpoint]

    /// - Parameter chosen: the group's name, which is needed only if the sentinel watches several.
    init(of sentinel: SourceServer, at address: SourceAddress, chosen: String?) throws {
        let names = try sentinel.require(command("SENTINEL", "MASTERS")).elements.compactMap { $0.pairs["name"] }
        guard let name = chosen ?? (names.count == 1 ? names[0] : nil), names.contains(name) else {
            throw CommandFailure(
                "the sentinel \(address) monitors \(names.sorted()): choose one with --sentinel-master"
            )
        }
        self.name = name
        self.address = address
        sentinels = [address.endpoint]
    }

    /// Finds a server's sentinels by the greeting that each publishes there every two seconds.
    init?(watching server: SourceServer, at address: SourceAddress) throws {
        guard try server.ask(command("PUBSUB", "NUMSUB", Self.channel)).elements.last?.integer ?? 0 > 0 else {
            return nil
        }
        let listener = try SourceServer(address)
        try listener.require(command("SUBSCRIBE", Self.channel))
        let words = try listener.receive().elements.last?.text.split(separator: ",").map(String.init) ?? []
        guard words.count == 8, let sentinel = Endpoint(words[0], words[1]) else { return nil }
        name = words[4]
        self.address = address
        sentinels = [sentinel]
    }

    /// Asks all sentinels. Throws during a failover.
    /// - Returns: the newest primary that one has named, and whether so many have answered that the others cannot have
    ///   elected a newer one.
    mutating func primary() throws -> (endpoint: Endpoint?, isCertain: Bool) {
        var answers: [String: [String: String]] = [:]
        var down: Set<Endpoint> = []
        var answering: [Endpoint] = []
        var waiting = sentinels[...]
        while let endpoint = waiting.popFirst() {
            guard !down.contains(endpoint), let sentinel = try? SourceServer(address.at(endpoint), timeoutSeconds: 2),
                let answer = try? sentinel.require(command("SENTINEL", "MASTER", name)),
                let peers = try? sentinel.require(command("SENTINEL", "SENTINELS", name))
            else { continue }
            answers[sentinel.info.runID] = answer.pairs
            answering.append(endpoint)
            for peer in peers.elements.map(\.pairs) {
                guard let endpoint = Endpoint(peer["ip"], peer["port"]) else { continue }
                if peer["flags", default: ""].contains("s_down") { down.insert(endpoint) }
                if sentinels.contains(endpoint) { continue }
                sentinels.append(endpoint)
                waiting.append(endpoint)
            }
        }
        // Next time these say first which of the others are down, so that those cost no timeout.
        sentinels = answering + sentinels.filter { !answering.contains($0) }
        if answers.values.contains(where: { $0["flags", default: ""].contains("failover_in_progress") }) {
            throw Interruption("Sentinel is replacing the primary of \(name)")
        }
        func number(_ field: String, of answer: [String: String]?) -> Int { Int(answer?[field] ?? "") ?? 0 }
        let newest = answers.values.max { number("config-epoch", of: $0) < number("config-epoch", of: $1) }
        let size = 1 + number("num-other-sentinels", of: newest)
        return (Endpoint(newest?["ip"], newest?["port"]), 2 * answers.count >= size)
    }
}
