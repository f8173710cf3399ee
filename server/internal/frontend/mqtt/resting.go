package mqtt

import (
	"container/heap"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// resting has the connections whose clients have been silent for a while: most of a hundred thousand. They have no goroutine and
// almost no memory. One goroutine waits for all of them. It is woken by the kernel when something comes for one, and by its own
// deadline for the one that must be heard of next. What is delivered to a connection does not wake it: its writer needs no reader.
//
// Only connections without TLS can rest. The kernel tells when there are bytes, and a TLS record needs a reader to make it whole.
type resting struct {
	file *os.File // an epoll descriptor, which Go's own poller waits for
	raw  syscall.RawConn
	done chan struct{}

	mu struct {
		sync.Mutex
		byFD map[int32]*conn
		due  silentConns
	}
}

// restAfter is for how long a client has been silent when its connection rests. To rest and to wake costs some microseconds.
const restAfter = 2 * time.Second

// errRest ends the work of a goroutine for a connection that rests.
var errRest = errors.New("connection rests")

// openLocked begins with the first connection that rests.
func (r *resting) openLocked(s *Server) error {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err == nil {
		err = unix.SetNonblock(fd, true) // so that Go waits for it as for a socket
	}
	if err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	file := os.NewFile(uintptr(fd), "epoll")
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
func (r *resting) close() {
	if r.file == nil {
		return
	}
	r.file.Close()
	<-r.done
}

// run wakes connections until the descriptor is closed.
func (r *resting) run(s *Server) {
	defer close(r.done)
	events := make([]unix.EpollEvent, 256)
	for {
		n := 0
		err := r.raw.Read(func(fd uintptr) bool {
			n, _ = unix.EpollWait(int(fd), events, 0)
			return n > 0
		})
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		r.mu.Lock()
		for _, e := range events[:max(n, 0)] {
			if c := r.mu.byFD[e.Fd]; c != nil {
				r.wakeLocked(c)
			}
		}
		now := s.broker.Now()
		for len(r.mu.due) > 0 && r.mu.due[0].silentUntil <= now {
			r.wakeLocked(r.mu.due[0]) // which finds out that the time is over
		}
		r.setDeadlineLocked(s)
		r.mu.Unlock()
	}
}

// setDeadlineLocked wakes the goroutine when the next client must have been heard of.
func (r *resting) setDeadlineLocked(s *Server) {
	var next time.Time
	if len(r.mu.due) > 0 {
		next = time.Now().Add(time.Duration(max(1, r.mu.due[0].silentUntil-s.broker.Now())) * time.Millisecond)
	}
	_ = r.file.SetReadDeadline(next)
}

// wake has a connection go on if it rests.
func (r *resting) wake(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.restingAs != 0 {
		r.wakeLocked(c)
	}
}

func (r *resting) wakeLocked(c *conn) {
	fd := c.restingAs - 1
	delete(r.mu.byFD, fd)
	if c.place > 0 {
		heap.Remove(&r.mu.due, c.place-1)
	}
	c.restingAs = 0
	_ = r.raw.Control(func(epoll uintptr) { _ = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_DEL, int(fd), nil) })
	go c.goOn()
}

// goOn works for a connection that has rested.
func (c *conn) goOn() {
	c.Client.Wake()
	c.SetReadDeadline(c.nextLook())
	c.run()
}

// rest lets the connection rest, if it can. Its goroutine must then leave it alone.
func (c *conn) rest() bool {
	if len(c.in.kept) > 0 || !c.out.rest() {
		return false
	}
	c.Shrink()
	fd, ok := c.Descriptor()
	if !ok || !c.Client.Rest() {
		return false
	}
	c.published = nil
	r := &c.server.resting
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Interrupted() != nil { // else whoever ends it finds it here
		c.Client.Wake()
		return false
	}
	if r.file == nil {
		if err := r.openLocked(c.server); err != nil {
			c.server.logger.Warn("silent connections of MQTT cannot rest", "error", err)
			c.Client.Wake()
			return false
		}
	}
	event := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP, Fd: int32(fd)}
	err := error(nil)
	if failed := r.raw.Control(func(epoll uintptr) { err = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_ADD, fd, &event) }); failed != nil || err != nil {
		c.Client.Wake()
		return false
	}
	c.restingAs = int32(fd) + 1
	r.mu.byFD[int32(fd)] = c
	if c.keepAlive > 0 {
		c.silentUntil = c.heard + c.keepAlive.Milliseconds()
		heap.Push(&r.mu.due, c)
		if c.place == 1 {
			r.setDeadlineLocked(c.server)
		}
	}
	return true
}

// rest gives back memory unless something waits to be sent, or for a sync, and reports whether it has.
func (o *outbox) rest() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.writing || len(o.mu.answers) > 0 {
		return false
	}
	if o.mu.answers = nil; len(o.mu.sent) == 0 {
		o.mu.sent = nil
	}
	return true
}

// silentConns is a heap of resting connections, first the one whose client must be heard of next.
type silentConns []*conn

func (s silentConns) Len() int           { return len(s) }
func (s silentConns) Less(i, j int) bool { return s[i].silentUntil < s[j].silentUntil }

func (s silentConns) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].place, s[j].place = i+1, j+1
}

// Push implements heap.Interface.
func (s *silentConns) Push(x any) {
	c := x.(*conn)
	*s = append(*s, c)
	c.place = len(*s)
}

// Pop implements heap.Interface.
func (s *silentConns) Pop() any {
	last := len(*s) - 1
	c := (*s)[last]
	(*s)[last] = nil
	*s = (*s)[:last]
	c.place = 0
	return c
}
