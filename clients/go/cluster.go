package shardkv

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// The fields of GetStatusResponse in admin.proto.
const (
	clusterField = 12
	hasDiskField = 24
	wallField    = 51
)

// A clusterPin keeps a client with its first cluster, unless neither that nor the next one has disks.
type clusterPin struct {
	mutex   sync.Mutex
	name    string
	hasDisk bool
}

// verify asks a node for its cluster, and fails if the client must not use it. Otherwise it sets the clock.
func (p *clusterPin) verify(ctx context.Context, channel *grpc.ClientConn, clock *clusterClock) error {
	var response emptypb.Empty
	if err := channel.Invoke(ctx, "/kv.AdminService/GetStatus", &emptypb.Empty{}, &response); err != nil {
		return err
	}
	name, hasDisk, wallMilliseconds := "", false, uint64(0)
	// Decoding has already validated the fields.
	for fields := response.ProtoReflect().GetUnknown(); len(fields) > 0; {
		number, kind, length := protowire.ConsumeTag(fields)
		fields = fields[length:]
		switch number {
		case clusterField:
			name, _ = protowire.ConsumeString(fields)
		case hasDiskField:
			value, _ := protowire.ConsumeVarint(fields)
			hasDisk = value != 0
		case wallField:
			wallMilliseconds, _ = protowire.ConsumeFixed64(fields)
		}
		fields = fields[protowire.ConsumeFieldValue(number, kind, fields):]
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	hasDisk = hasDisk || p.hasDisk
	if p.name != "" && name != p.name && hasDisk {
		return fmt.Errorf("the node belongs to another cluster (%q, not %q); "+
			"correct the address, or create a new client to use that cluster", name, p.name)
	}
	p.name, p.hasDisk = name, hasDisk
	clock.set(wallMilliseconds)
	return nil
}
