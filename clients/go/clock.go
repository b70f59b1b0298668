package shardkv

import (
	"sync/atomic"
	"time"
)

// A clusterClock follows the time that a node has last reported, so that call ids do not depend on the local clock.
// Until a node has reported one, it shows the local time.
type clusterClock struct {
	last atomic.Pointer[clockReading]
}

type clockReading struct {
	milliseconds uint64
	receivedAt   time.Time
}

// set takes a node's time in milliseconds since 1970. It ignores 0, which stands for a missing field.
func (c *clusterClock) set(milliseconds uint64) {
	if milliseconds != 0 {
		c.last.Store(&clockReading{milliseconds: milliseconds, receivedAt: time.Now()})
	}
}

func (c *clusterClock) nowMilliseconds() uint64 {
	last := c.last.Load()
	if last == nil {
		return uint64(time.Now().UnixMilli())
	}
	return last.milliseconds + uint64(time.Since(last.receivedAt).Milliseconds())
}
