import Foundation
import PackagePlugin

/// Runs write-revision.sh whenever the commit or a source file has changed.
@main
struct EmbedRevision: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) -> [Command] {
        let root = context.package.directoryURL
        let script = root.appending(path: "Sources/Build/EmbedRevision/write-revision.sh")
        let output = context.pluginWorkDirectoryURL.appending(path: "SourceRevision.swift")
        let sources = context.package.sourceModules.filter { $0.directoryURL.path.hasPrefix(root.path + "/Sources/") }
        return [
            .buildCommand(
                displayName: "Noting the revision",
                executable: URL(filePath: "/bin/sh"),
                arguments: [script.path, root.path, output.path],
                inputFiles: [script] + gitFiles(in: root) + sources.flatMap(\.sourceFiles).map(\.url),
                outputFiles: [output]
            )
        ]
    }

    /// The files that git changes with each commit or checkout.
    private func gitFiles(in root: URL) -> [URL] {
        var folder = root.appending(path: ".git")
        // In a linked working tree, .git is a file that names the folder.
        if let link = try? String(contentsOf: folder, encoding: .utf8) {
            let path = link.dropFirst("gitdir:".count).trimmingCharacters(in: .whitespacesAndNewlines)
            folder = path.hasPrefix("/") ? URL(filePath: path) : root.appending(path: path)
        }
        let files = ["HEAD", "logs/HEAD", "index"].map { folder.appending(path: $0) }
        return files.filter { FileManager.default.fileExists(atPath: $0.path) }
    }
}
