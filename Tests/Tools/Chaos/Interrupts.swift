internal import Dispatch
internal import Foundation
internal import Synchronization
internal import TestCluster

/// Ctrl-C leaves nothing behind: no process, no directory.
enum Interrupts {
    /// The folder with the files of all histories.
    static let directory = Mutex<URL?>(nil)

    /// - Returns: the objects that the caller must keep for as long as signals should be handled.
    static func install() -> [any DispatchSourceSignal] {
        [SIGINT, SIGTERM, SIGHUP].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler { end(code: 128 + number) }
            source.resume()
            return source
        }
    }

    static func end(code: Int32) {
        Child.killAll {
            if let directory = directory.withLock({ $0 }) { try? FileManager.default.removeItem(at: directory) }
            ControlGroup.removeAll()
            exit(code)
        }
    }
}
