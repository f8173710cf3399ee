package switchboard

import (
	"bufio"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
)

// Conn is a connection to a shard.
type Conn interface {
	net.Conn
	// HungUp reports whether the connection has ended, even if input is still unread.
	HungUp() bool
}

// Pipe returns the two ends of a connection to a shard in this process.
func Pipe() (Conn, net.Conn) {
	ours, theirs := net.Pipe()
	return pipe{ours}, pipe{theirs}
}

type pipe struct{ net.Conn }

// HungUp implements Conn. A pipe refuses a deadline once either end is closed.
func (p pipe) HungUp() bool { return p.SetWriteDeadline(time.Time{}) != nil }

// CloseWrite closes the pipe, so that the other end need not wait for this one to linger. A pipe has no buffer, so no output is lost.
func (p pipe) CloseWrite() error { return p.Close() }

// sink takes whole frames from several goroutines. Each holds the lock from the start of a frame to its end.
type sink struct {
	sync.Mutex
	// write reports no error. The reader of the same connection notices its end.
	write func([]byte)
}

// nowhere takes the frames that are not passed on.
func nowhere() *sink { return &sink{write: func([]byte) {}} }

// routedBy is how much of a large frame is read before it is routed. That covers the names at its start.
const routedBy = 1 << 10

// pump reads the frames of one connection.
type pump struct {
	in      *bufio.Reader
	watch   *time.Timer // runs while a write lasts
	writing atomic.Bool
}

// newPump returns a pump that calls abort if its sender hangs up during a write that stays blocked.
func newPump(from io.Reader, hungUp func() bool, abort func()) *pump {
	p := &pump{in: bufio.NewReaderSize(from, streams.SwitchBuffer)}
	p.watch = time.AfterFunc(time.Hour, func() {
		if p.writing.Load() && hungUp() {
			abort()
		} else if p.writing.Load() {
			p.watch.Reset(frontend.LastWriteTimeout)
		}
	})
	p.watch.Stop()
	return p
}

// errCut says that a connection has ended inside a frame that was partly passed on.
var errCut = errors.New("the connection ended inside a frame")

// run passes each frame to the sink that route chooses, until that is nil or a read fails. route gets the frame, or the start of a large one.
// Consecutive frames of messages share a write, so that a shard can store them in one bundle.
func (p *pump) run(route func(frame []byte) *sink) error {
	var to *sink
	gathered := 0 // bytes for to, at the start of the buffer
	flush := func() (err error) {
		if gathered > 0 {
			err, gathered = p.pass(to, gathered), 0
		}
		return err
	}
	for {
		buffered, _ := p.in.Peek(p.in.Buffered())
		rest := buffered[gathered:]
		size := wire.Size(rest)
		need := max(size, 4)
		if size > p.in.Size() {
			need = routedBy
		}
		if len(rest) < need {
			_ = flush() // buffered bytes cannot fail, here and below
			if _, err := p.in.Peek(need); err != nil {
				return err
			}
			continue
		}
		frame := rest[:min(size, len(rest))]
		if key := wire.Parse(frame).Key; key != wire.Publish && key != wire.PublishConfirm && key != wire.Deliver && key != wire.Credit {
			_ = flush() // route may wait, or write itself
		}
		next := route(frame)
		if next != to {
			_ = flush()
		}
		if next == nil {
			return nil
		}
		if to, gathered = next, gathered+size; size > len(rest) && flush() != nil {
			return errCut
		}
	}
}

// pass writes the next n bytes to a sink. If they do not all arrive, the sink takes nothing more.
func (p *pump) pass(to *sink, n int) error {
	p.lock(to)
	defer p.unlock(to)
	for n > 0 {
		if _, err := p.in.Peek(1); err != nil {
			to.write = nowhere().write
			return err
		}
		piece, _ := p.in.Peek(min(n, p.in.Buffered()))
		to.write(piece)
		passed, _ := p.in.Discard(len(piece))
		n -= passed
	}
	return nil
}

// send writes frames that do not come from the pump's connection.
func (p *pump) send(to *sink, frames []byte) {
	p.lock(to)
	defer p.unlock(to)
	to.write(frames)
}

func (p *pump) lock(to *sink) {
	p.writing.Store(true)
	p.watch.Reset(frontend.LastWriteTimeout)
	to.Lock()
}

func (p *pump) unlock(to *sink) {
	to.Unlock()
	p.writing.Store(false)
	p.watch.Stop()
}
