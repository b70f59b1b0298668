import Glibc

/// An empty file next to a backup of `--keep`. It exists from the start of the copy command until that succeeds.
struct UncopiedMarker {
    private let path: String

    init(of backupPath: String) {
        let nameStart = backupPath.lastIndex(of: "/").map(backupPath.index(after:)) ?? backupPath.startIndex
        path = "\(backupPath[..<nameStart])uncopied-\(backupPath[nameStart...])"
    }

    var exists: Bool { access(path, F_OK) == 0 }

    func create() {
        let descriptor = creat(path, 0o600)
        if descriptor >= 0 { close(descriptor) }
    }

    func remove() { unlink(path) }
}
