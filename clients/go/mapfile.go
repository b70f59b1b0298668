package shardkv

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"strings"
)

var withoutSeparators = strings.NewReplacer("_", "", "-", "", " ", "")

// addressesInMap returns the HOST:PORT of each node in a shard map's file. The error names the file.
func addressesInMap(path string) (map[string]bool, error) {
	content, err := readText(path, maxMapFileBytes)
	if err != nil {
		return nil, err
	}
	var shardMap struct{ Nodes map[string]json.RawMessage }
	err = decodeObject(content, &shardMap, "epoch", "numShards", "hashTags", "minMembers", "nodes", "shards")
	if syntax, ok := err.(*json.SyntaxError); ok {
		line := 1 + bytes.Count(content[:syntax.Offset], []byte("\n"))
		return nil, fmt.Errorf("%s: not JSON near line %d: %w", path, line, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	isListed := map[string]bool{}
	for name, object := range shardMap.Nodes {
		var node struct {
			Address string
			Port    int
		}
		if err := decodeObject(object, &node, "address", "port", "zone"); err != nil {
			return nil, fmt.Errorf("%s: node %.64q: %w", path, name, err)
		}
		isListed[net.JoinHostPort(strings.Trim(node.Address, "[]"), strconv.Itoa(node.Port))] = true
	}
	return isListed, nil
}

// decodeObject is json.Unmarshal, but refuses a field that differs from a known one only in spelling.
func decodeObject(object []byte, result any, knownNames ...string) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(object, &fields); err != nil {
		return err
	}
	for name := range fields {
		for _, known := range knownNames {
			if name != known && strings.EqualFold(withoutSeparators.Replace(name), known) {
				return fmt.Errorf("the field %.64q must be spelled %q", name, known)
			}
		}
	}
	return json.Unmarshal(object, result)
}
