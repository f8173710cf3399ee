package broker

import "github.com/millrace-mq/millrace/server/internal/queue"

// RecoverClientStateAgain repeats the step of a start that reads client state.
func (vh *VHost) RecoverClientStateAgain() error { return vh.readHidden(vh.RecoverClientState) }

// OldestSegment returns the segment that a stream would drop next.
func (vh *VHost) OldestSegment(name string) queue.Shed {
	q := vh.QueueNamed(name)
	vh.LockQueues()
	defer vh.UnlockQuiet()
	shed, _ := q.AsStream().OldestSegment()
	return shed
}

// AgesAt returns when the stream reader would drop a segment.
func (b *Broker) AgesAt(shed *queue.Shed) int64 {
	r := streamReader{broker: b, view: b.NewView()}
	return r.agesAt(shed)
}
