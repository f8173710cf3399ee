package relay

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// notice is a message on the first stream of a session. Unknown kinds are ignored.
type notice struct {
	kind          byte
	stream, value uint32
}

const (
	noticeHangUp = iota + 1 // the sender writes no more to the stream
	noticeClose             // the sender reads no more of the stream
	noticeCut               // both, by [stream.cut]
	noticeReset             // the client's connection is to be reset after the last byte
	noticeDrain             // the sender is stopping, and waits value ms for its clients' acks
	noticeRead              // the sender has read value more bytes of the stream
	noticeWindow            // the sender's window is now value bytes
	noticeProbe             // asks for an echo
	noticeEcho
)

const (
	noticeSize = 9
	// probeSize exceeds a jumbo frame, so that a check fails on a network that drops large packets.
	probeSize = 10 << 10
	// minReport is the least that a noticeRead reports. It is below minWindow, so a writer never waits for the rest.
	minReport = minWindow / 2
	// reportDelay is how long a noticeRead may be held back if no writer needs it. Until then its stream counts as busy.
	reportDelay = 20 * time.Millisecond
)

// padding returns the number of bytes that follow the notice.
func (n notice) padding() int {
	if n.kind == noticeProbe || n.kind == noticeEcho {
		return probeSize
	}
	return 0
}

func (n notice) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(append(b, n.kind), n.stream)
	return append(binary.BigEndian.AppendUint32(b, n.value), make([]byte, n.padding())...)
}

func readNotice(r *bufio.Reader) (notice, error) {
	b, err := r.Peek(noticeSize)
	if err != nil {
		return notice{}, err
	}
	n := notice{kind: b[0], stream: binary.BigEndian.Uint32(b[1:]), value: binary.BigEndian.Uint32(b[5:])}
	_, err = r.Discard(noticeSize + n.padding())
	return n, err
}

// noticeQueue sends notices in batches, and never blocks its callers. The number of streams and their windows bound its length.
type noticeQueue struct {
	due   chan struct{} // capacity 1
	delay *time.Timer   // runs while reports are held back

	mu struct {
		sync.Mutex
		encoded    []byte
		reported   int // sum of the noticeRead values in encoded
		peerWindow int
	}
}

func newNoticeQueue() *noticeQueue {
	q := &noticeQueue{due: make(chan struct{}, 1), delay: time.NewTimer(reportDelay)}
	q.mu.peerWindow = maxWindow
	return q
}

func (q *noticeQueue) send(n notice) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.encoded = n.appendTo(q.mu.encoded)
	chans.Signal(q.due)
}

// reportRead queues a noticeRead. Sending wakes both nodes, so it waits until a writer may have used half of its window.
func (q *noticeQueue) reportRead(stream uint32, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.encoded = notice{kind: noticeRead, stream: stream, value: uint32(bytes)}.appendTo(q.mu.encoded)
	if q.mu.reported += bytes; q.urgentLocked() {
		chans.Signal(q.due)
	} else if q.mu.reported == bytes {
		q.delay.Reset(reportDelay)
	}
}

func (q *noticeQueue) setPeerWindow(size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.peerWindow = size; q.urgentLocked() {
		chans.Signal(q.due)
	}
}

func (q *noticeQueue) urgentLocked() bool { return q.mu.reported >= q.mu.peerWindow/2 }

// run writes the notices until the session ends.
func (q *noticeQueue) run(to io.Writer, sessionEnded <-chan struct{}) {
	var batch []byte
	for {
		select {
		case <-q.due:
		case <-q.delay.C:
		case <-sessionEnded:
			return
		}
		q.mu.Lock()
		batch, q.mu.encoded, q.mu.reported = q.mu.encoded, batch[:0], 0
		q.delay.Stop()
		q.mu.Unlock()
		_, _ = to.Write(batch) // fails only if the session has ended
	}
}
