import ArgumentParser
import KVShardMap

extension NodeAddress: ExpressibleByArgument {
    package init?(argument: String) {
        let form = "Write an address as HOST:PORT, such as 10.0.0.1:9000 or [::1]:9000"
        guard let address = NodeAddress(parsing: argument) ?? UsageAdvice.refuseValue(expecting: form) else {
            return nil
        }
        self = address
    }
}
