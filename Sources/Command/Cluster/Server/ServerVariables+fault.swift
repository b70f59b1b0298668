import ArgumentParser
import KVRedisCommands

extension ServerVariables {
    /// Returns why a server would refuse the variables of its systemd unit, or nil if it accepts them.
    static func fault(in variables: [String: String]) -> String? {
        guard let words = InlineCommand.words(of: Array((variables["SHARDKV_OPTIONS"] ?? "").utf8)) else {
            return "SHARDKV_OPTIONS has a quote that is not closed"
        }
        let parsed = ServerVariables(variables.map { "\($0)=\($1)" })
        if let fault = parsed.fault { return fault }
        let clusterListen = variables["SHARDKV_REDIS_CLUSTER_LISTEN"] ?? ""
        let defaults = clusterListen.isEmpty ? [] : ["--redis-cluster-listen=\(clusterListen)"]
        let options = defaults + parsed.options + words.map(RawArgument.text)
        do { _ = try ServerCommand.parse(options) } catch {
            return [ServerCommand.message(for: error), UsageAdvice.takeExpectedForm()].compactMap(\.self)
                .joined(separator: ". ")
        }
        return nil
    }
}
