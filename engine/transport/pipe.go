package transport

// This file models one direction of a link with a bandwidth and a queue, for the simulator and the in-process
// network.

// Pipe carries frames one after another. The zero value is an idle pipe.
type Pipe struct {
	free int64 // when the last frame will have left, in nanoseconds
}

// Send queues a frame of the given size at time now, and returns when its last byte leaves. bandwidth is in bytes per
// second, and queue in bytes; 0 means no limit. ok is false if the queue is full.
func (p *Pipe) Send(now int64, size int, bandwidth int64, queue int) (leaves int64, ok bool) {
	if bandwidth == 0 {
		return now, true
	}
	nanosPerByte := 1e9 / float64(bandwidth)
	if queue != 0 && float64(p.free-now)/nanosPerByte >= float64(queue) {
		return 0, false
	}
	p.free = max(p.free, now) + int64(float64(size)*nanosPerByte)
	return p.free, true
}
