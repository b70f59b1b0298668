import KVServerProtocol

/// Metrics in Prometheus' text format, version 0.0.4.
struct MetricsText {
    enum Kind: String {
        case gauge, counter, histogram
    }

    typealias Labels = [(name: String, value: String)]

    private(set) var text = ""

    /// Adds a metric with a single sample and no labels.
    mutating func add(_ name: String, _ help: String, _ value: Double, kind: Kind = .gauge) {
        describe(name, help, kind)
        sample(name, value: value)
    }

    /// Adds a metric with one sample for each value of a label.
    mutating func add(
        _ name: String,
        _ help: String,
        _ kind: Kind = .gauge,
        by label: String,
        _ samples: [(label: String, value: Double)]
    ) {
        describe(name, help, kind)
        for (value, number) in samples { sample(name, [(label, value)], value: number) }
    }

    mutating func describe(_ name: String, _ help: String, _ kind: Kind) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(kind)\n"
    }

    mutating func sample(_ name: String, _ labels: Labels = [], value: Double) {
        let list = labels.map { "\($0.name)=\"\(Self.escaped($0.value))\"" }.joined(separator: ",")
        text += "\(name)\(list.isEmpty ? "" : "{\(list)}") \(Self.number(value))\n"
    }

    /// Adds the buckets, the sum and the count of a histogram, in seconds.
    mutating func samples(_ name: String, _ labels: Labels = [], of histogram: LatencyHistogram) {
        let bounds = LatencyHistogram.bounds.map { "\(Double($0) / 1_000_000_000)" } + ["+Inf"]
        var count = 0
        for (bound, bucket) in zip(bounds, histogram.buckets) {
            count += bucket
            sample("\(name)_bucket", labels + [("le", bound)], value: Double(count))
        }
        sample("\(name)_sum", labels, value: histogram.seconds)
        sample("\(name)_count", labels, value: Double(count))
    }

    private static func number(_ value: Double) -> String {
        if value == .infinity { return "+Inf" }
        return Int64(exactly: value).map(String.init) ?? "\(value)"
    }

    /// Escapes a label value. The format defines only these three escapes.
    private static func escaped(_ text: String) -> String {
        text.unicodeScalars.reduce(into: "") { result, scalar in
            switch scalar {
            case "\\": result += "\\\\"
            case "\"": result += "\\\""
            case "\n": result += "\\n"
            default: result.unicodeScalars.append(scalar)
            }
        }
    }
}
