package frontend

import (
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// A consumer that acks each message alone makes the broker wake up, read and write for one or two messages at a time. If its prefetch is
// large, no message waits for a single ack. The kernel can then gather the acks, and wake the reader when a good part of them has arrived.
const (
	// gatherTime is the longest that input waits for more, before the timer's slack.
	gatherTime = time.Millisecond
	// gatherAfter is how many acks in a row must arrive before any are gathered, and between two reviews.
	gatherAfter = 256
	// A wait is for minGather to maxGather acks. One that brings fewer has cost more than it saved.
	minGather, maxGather = 4, 128
	// Each good wait earns a point, up to maxGatherScore. An empty one costs a point. A poor one costs poorGather, because it has also
	// delayed acks: a client with Nagle's algorithm sends one, and then waits for the broker.
	maxGatherScore, poorGather = 32, 4
	// Without points, gathering pauses for a number of acks that grows up to maxGatherPause.
	maxGatherPause = 16 << 10
)

// AckRun decides how many acks the next read waits for. The zero value is ready to use.
type AckRun struct {
	acks    int // in a row, since the last review
	largest int // read among the last gatherAfter of them
	pause   int // further acks before the next review
	want    int // 0 if acks are not gathered
	score   int
}

// Next is called when a read has been handled. acks is the number of single acks in it, or 0 if it had anything else. late says that it
// arrived only after the wait. slack returns how many acks may stay unread without holding up a delivery.
func (r *AckRun) Next(acks int, late bool, slack func() int) (want int) {
	switch {
	case acks == 0:
		*r = AckRun{pause: r.pause}
		return 0
	case r.want == 0:
	case late:
		r.score--
	case acks < minGather:
		r.score -= poorGather
	case r.score < maxGatherScore:
		r.score++
	default:
		r.pause = 0
	}
	if r.want > 0 && r.score < 0 {
		*r = AckRun{pause: min(4*r.pause+gatherAfter, maxGatherPause)}
	}
	if r.acks += acks; r.acks > r.pause {
		r.largest = max(r.largest, acks)
	}
	if r.acks >= gatherAfter+r.pause {
		r.review(min(slack(), maxGather))
	}
	return r.want
}

func (r *AckRun) review(want int) {
	switch {
	case want < minGather, r.want == 0 && r.largest > want: // the acks come in batches anyway
		want = 0
	case r.want == 0:
		r.score = maxGatherScore / 2
	}
	r.acks, r.largest, r.want = 0, 0, want
}

// GatherAcks is called when a read has been handled, with the number of single acks in it, or 0 if it had anything else. Each ack has size
// bytes. The next read may then wait briefly for several.
func (c *Conn) GatherAcks(run *AckRun, acks, size int) {
	c.GatherInput(size*run.Next(acks, c.blocked, c.Client.AckSlack), gatherTime)
}

// GatherInput makes the next read wait until this many bytes have arrived, but no longer than most. 0 bytes means no such wait.
func (c *Conn) GatherInput(bytes int, most time.Duration) { c.gather, c.gatherFor = bytes, most }

// awaitGathered waits until c.gather bytes have arrived, c.gatherFor has passed or the reader is woken. The next read reports any error.
func (c *Conn) awaitGathered() {
	if c.await == nil {
		c.await = c.reading.awaitOnce
	}
	if deadline := c.deadline; !c.reasonSeen { // a closing connection has little time for its last read
		c.SetReadDeadline(time.Now().Add(c.gatherFor))
		_ = c.socket.raw.Read(c.await)
		c.SetReadDeadline(deadline)
	}
	c.gather = 0
}

// awaitOnce raises the socket's low-water mark, which also signals the poller if that much is there already.
func (r *reading) awaitOnce(fd uintptr) (done bool) {
	bytes := r.gather
	if r.gather = 0; bytes == 0 || !platform.SetLowWater(fd, bytes) {
		return true
	}
	r.gathering = true
	return false
}

// stopGathering must be called before the reader waits for input without the timer.
func (r *reading) stopGathering(fd uintptr) {
	r.gathering = false
	platform.SetLowWater(fd, 1) // the same call has succeeded on this socket
}
