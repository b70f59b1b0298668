import KVMetadata
import KVStatus
import Logging

extension AuditLog.Entry {
    /// A change that somebody has made by editing this node's map file.
    static func ofMapFile(_ text: String) -> Self { Self(.change, name: mapFile, host: "", text) }
}

extension Logger {
    func write(_ entry: AuditLog.Entry) {
        var caller: Metadata = ["token": "\(entry.name)"]
        if !entry.host.isEmpty { caller["address"] = "\(entry.host)" }
        let text = entry.text.onOneLine
        switch entry.kind {
        case .change: notice("a change: \(text)", metadata: caller)
        case .administrative: notice("an administrative call: \(text)", metadata: caller)
        case .denied, .unauthenticated: warning("a request was refused: \(text)", metadata: caller)
        }
    }
}
