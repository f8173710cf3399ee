package mqtt

import (
	"container/heap"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// parking holds the idle connections, which may be most of 100,000. A parked connection has no goroutine and uses
// almost no memory. One goroutine waits for all of them, and wakes when input arrives or the next keep-alive deadline
// passes. Deliveries do not wake a connection, because its writer does not need the reader.
//
// TLS connections cannot be parked: the kernel reports only raw bytes, and it takes a reader to assemble a TLS record.
// A portable build parks no connections.
type parking struct {
	file *os.File // an epoll descriptor, registered with Go's poller
	raw  syscall.RawConn
	done chan struct{}

	mu struct {
		sync.Mutex
		byFD map[int32]*conn
		due  dueHeap[*conn]
	}
}

// parkAfter is how long a client must be silent before its connection is parked. Parking and waking take a few microseconds.
const parkAfter = 2 * time.Second

// patience returns how long the connection may be silent before it is parked. A client that has only connected and subscribed is parked
// sooner, because Go never frees the descriptors of the goroutines that a rush of connections would need at once.
func (c *conn) patience() time.Duration {
	if c.Facts().Reads.Load() <= 2 {
		return parkAfter / 100
	}
	return parkAfter
}

// errParked ends the goroutine of a connection that has been parked.
var errParked = errors.New("connection rests")

// openLocked sets up epoll when the first connection is parked.
func (r *parking) openLocked(s *Server) error {
	file, err := platform.NewPollSet()
	if err != nil {
		return err
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	r.file, r.raw, r.done = file, raw, make(chan struct{})
	r.mu.byFD = make(map[int32]*conn)
	go r.run(s)
	return nil
}

// close is called when no connection is left.
func (r *parking) close() {
	if r.file == nil {
		return
	}
	r.file.Close()
	<-r.done
}

// run wakes connections until the descriptor is closed.
func (r *parking) run(s *Server) {
	defer close(r.done)
	events := make([]platform.PollEvent, 256)
	for {
		n := 0
		err := r.raw.Read(func(fd uintptr) bool {
			n = platform.PollReady(fd, events)
			return n > 0
		})
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		r.mu.Lock()
		for _, e := range events[:n] {
			if c := r.mu.byFD[e.Fd]; c != nil {
				r.wakeLocked(c)
			}
		}
		now := s.broker.Now()
		for len(r.mu.due) > 0 && r.mu.due[0].dueAt() <= now {
			r.wakeLocked(r.mu.due[0]) // its reader detects the timeout
		}
		r.setDeadlineLocked(s)
		r.mu.Unlock()
	}
}

// setDeadlineLocked arranges for run to wake at the next keep-alive deadline.
func (r *parking) setDeadlineLocked(s *Server) {
	var next time.Time
	if len(r.mu.due) > 0 {
		next = time.Now().Add(time.Duration(max(1, r.mu.due[0].dueAt()-s.broker.Now())) * time.Millisecond)
	}
	_ = r.file.SetReadDeadline(next)
}

// wake resumes a connection if it is parked.
func (r *parking) wake(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.parkedFD != 0 {
		r.wakeLocked(c)
	}
}

func (r *parking) wakeLocked(c *conn) {
	fd := c.parkedFD - 1
	delete(r.mu.byFD, fd)
	r.mu.due.remove(c)
	c.parkedFD = 0
	_ = r.raw.Control(func(epoll uintptr) { platform.PollRemove(epoll, int(fd)) })
	go c.serveWoken()
}

// serveWoken serves a connection that has been woken.
func (c *conn) serveWoken() {
	c.Client.Wake()
	c.SetReadDeadline(c.nextCheck())
	c.run()
}

// rest parks the connection if possible. If it returns true, the calling goroutine must no longer use the connection.
func (c *conn) rest() bool {
	if len(c.in.kept) > 0 || !c.out.rest(c) {
		return false
	}
	c.Client.FreeBatch()
	c.recount(&c.in.counted, c.inputBytes())
	c.Shrink()
	fd, ok := c.Descriptor()
	if !ok || platform.Portable || !c.Client.Rest() {
		return false
	}
	c.published = nil
	r := &c.server.parking
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Interrupted() != nil { // a later close finds the connection parked and wakes it
		c.Client.Wake()
		return false
	}
	if r.file == nil {
		if err := r.openLocked(c.server); err != nil {
			c.server.logger.Warn("cannot release the memory of idle MQTT connections", "error", err)
			c.Client.Wake()
			return false
		}
	}
	err := error(nil)
	if failed := r.raw.Control(func(epoll uintptr) { err = platform.PollAdd(epoll, fd) }); failed != nil || err != nil {
		c.Client.Wake()
		return false
	}
	c.parkedFD = int32(fd) + 1
	r.mu.byFD[int32(fd)] = c
	if c.keepAlive > 0 {
		heap.Push(&r.mu.due, c)
		if c.place == 1 {
			r.setDeadlineLocked(c.server)
		}
	}
	return true
}

// rest frees the outbox's memory and reports whether it did. It fails if output is being written or waits for a sync.
func (o *outbox) rest(c *conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.writing || len(o.mu.answers) > 0 {
		return false
	}
	if o.mu.answers = nil; len(o.mu.sent) == 0 {
		o.mu.sent = nil
	}
	o.recountLocked(c)
	return true
}

// dueAt returns the keep-alive deadline in ms. It does not change while the connection is parked.
func (c *conn) dueAt() int64 { return c.lastInput + c.keepAlive.Milliseconds() }

func (c *conn) heapPlace() *int { return &c.place }
