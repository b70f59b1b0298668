package shardkv

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"unicode/utf8"
)

const (
	maxTokenFileBytes = 4 << 10
	maxPEMFileBytes   = 1 << 20
	maxMapFileBytes   = 128 << 20
)

// readText returns the content of a UTF-8 file, without its byte order mark. The error names the file.
func readText(path string, maxBytes int) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, int64(maxBytes)+1))
	switch {
	case err != nil:
		return nil, err
	case len(content) > maxBytes:
		return nil, fmt.Errorf("%s: larger than %d KiB", path, maxBytes>>10)
	case !utf8.Valid(content) || bytes.IndexByte(content, 0) >= 0: // No text has a zero byte, but UTF-16 does.
		return nil, fmt.Errorf("%s: not UTF-8 text: save it as UTF-8", path)
	}
	return bytes.TrimPrefix(content, []byte("\ufeff")), nil
}
