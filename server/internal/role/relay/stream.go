package relay

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-yamux/v5"
)

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)

// cutCode is the error code of a reset by [stream.cut].
const cutCode = 1

// stream carries one client over a [session]. It implements frontend.Multiplexed, and behaves like a TCP socket where a yamux stream
// does not: a read returns all input that has arrived, a passed deadline fails a read even if there is input, and closing never waits.
//
// Yamux loses a window update if the read deadline passes during a read, and the sender then waits forever. So the deadline reaches yamux
// only for reads of no bytes, which wait for input and cause no update.
type stream struct {
	session *session
	raw     *yamux.Stream
	credit  credit

	unread         atomic.Int64 // bytes of input
	writing        atomic.Bool
	hungUp, wasCut atomic.Bool   // by the other node
	wasReset       chan struct{} // receives when the other node calls Reset
	sendEnd        sync.Once

	// Owned by the reader.
	ready      bool // input is known to be waiting
	unreported int  // bytes that were read since the last noticeRead

	mu struct {
		sync.Mutex
		deadline time.Time // for reads
		waiting  bool      // raw has that deadline
		closed   bool
	}
}

// HasInput implements frontend.Multiplexed.
func (s *stream) HasInput() bool { return s.peek(false) == nil }

// AwaitInput implements frontend.Multiplexed.
func (s *stream) AwaitInput() error { return s.explain(s.peek(true)) }

// peek returns nil if a read would return bytes at once. It may wait for that until the deadline.
func (s *stream) peek(wait bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return net.ErrClosed
	case !s.mu.deadline.IsZero() && time.Until(s.mu.deadline) <= 0:
		return yamux.ErrTimeout
	case s.ready:
		return nil
	case wait:
		s.raw.SetReadDeadline(s.mu.deadline)
	default:
		s.raw.SetReadDeadline(longAgo)
	}
	s.mu.waiting = wait
	s.mu.Unlock()
	_, err := s.raw.Read(nil)
	s.mu.Lock()
	if s.mu.waiting, s.ready = false, err == nil; s.mu.closed {
		return net.ErrClosed
	}
	s.raw.SetReadDeadline(time.Time{})
	return err
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (n int, err error) {
	if err := s.AwaitInput(); err != nil {
		return 0, err
	}
	for more := true; more; more = err == nil && n < len(p) && s.HasInput() {
		var got int
		got, err = s.raw.Read(p[n:])
		n, s.ready = n+got, false
	}
	if n > 0 { // an error that matters comes again
		s.unread.Add(-int64(n))
		if s.unreported += n; s.unreported >= minReport {
			s.session.notices.reportRead(s.raw.StreamID(), s.unreported)
			s.unreported = 0
		}
		return n, nil
	}
	return 0, s.explain(err)
}

// Write implements net.Conn, for one writer at a time.
func (s *stream) Write(p []byte) (n int, _ error) {
	s.writing.Store(true)
	defer s.writing.Store(false)
	for n < len(p) {
		allowed, err := s.credit.take(min(len(p)-n, maxPayload), s.session.mux.CloseChan())
		if err != nil {
			return n, err
		}
		sent, err := s.raw.Write(p[n : n+allowed])
		if n += sent; err != nil {
			s.credit.giveBack(allowed - sent)
			return n, s.explain(err)
		}
	}
	return n, nil
}

// handle takes a notice about this stream.
func (s *stream) handle(n notice) {
	switch n.kind {
	case noticeRead:
		s.credit.markRead(int(n.value))
	case noticeHangUp:
		s.hungUp.Store(true)
	case noticeClose:
		s.credit.close()
	case noticeReset:
		select {
		case s.wasReset <- struct{}{}:
		default:
		}
	case noticeCut:
		s.wasCut.Store(true)
		s.credit.close()
	}
}

func (s *stream) notify(kind byte) {
	s.session.notices.send(notice{kind: kind, stream: s.raw.StreamID()})
}

// explain turns an error of yamux into that of a socket, and records a cut.
func (s *stream) explain(err error) error {
	switch {
	case err == nil, err == io.EOF:
		return err
	case errors.Is(err, yamux.ErrTimeout):
		return os.ErrDeadlineExceeded
	}
	if reset, ok := errors.AsType[*yamux.StreamError](err); ok && reset.ErrorCode == cutCode {
		s.wasCut.Store(true)
	}
	return net.ErrClosed
}

// CloseWrite implements frontend.Multiplexed.
func (s *stream) CloseWrite() error {
	go s.finish() // it ends with the session at the latest
	return nil
}

// finish sends the end of the stream. The notice tells a node that does not read up to that end.
func (s *stream) finish() {
	s.sendEnd.Do(func() {
		_ = s.raw.CloseWrite()
		s.notify(noticeHangUp)
	})
}

// Close implements net.Conn. The other node can still read all that was written, and its writes fail.
func (s *stream) Close() error {
	s.closeWith(s.sendClose)
	return nil
}

// Reset implements frontend.Multiplexed.
func (s *stream) Reset() {
	s.closeWith(func() {
		s.notify(noticeReset)
		s.sendClose()
	})
}

func (s *stream) sendClose() {
	s.finish()
	_ = s.raw.Reset()
	s.notify(noticeClose)
}

// cut closes the stream, and tells the leader that the client is not the cause.
func (s *stream) cut() {
	s.closeWith(func() {
		_ = s.raw.ResetWithError(cutCode)
		s.notify(noticeCut)
	})
}

// closeWith ends reads and writes, and calls tell in a goroutine that ends with the session at the latest. Only the first call counts.
func (s *stream) closeWith(tell func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return
	}
	s.mu.closed = true
	s.raw.SetDeadline(longAgo)
	s.credit.close()
	go func() {
		tell()
		s.session.forget(s)
	}()
}

// SetReadDeadline implements net.Conn.
func (s *stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.deadline = t; !s.mu.waiting || s.mu.closed {
		return nil
	}
	return s.raw.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (s *stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return net.ErrClosed
	}
	s.credit.setDeadline(t)
	return s.raw.SetWriteDeadline(t)
}

// SetDeadline implements net.Conn.
func (s *stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// LocalAddr implements net.Conn.
func (s *stream) LocalAddr() net.Addr { return s.raw.LocalAddr() }

// RemoteAddr implements net.Conn.
func (s *stream) RemoteAddr() net.Addr { return s.raw.RemoteAddr() }

// HungUp implements frontend.Multiplexed.
func (s *stream) HungUp() bool { return s.hungUp.Load() || s.wasCut.Load() || s.session.mux.IsClosed() }

// Progress implements frontend.Multiplexed.
func (s *stream) Progress() (taken uint64, pending bool) {
	return s.credit.totalRead(), s.writing.Load()
}

// Draining implements broker.Relay.
func (s *stream) Draining() bool { return s.session.draining.Load() }

// Interrupted implements broker.Relay. Yamux marks a session as closed before its streams fail.
func (s *stream) Interrupted() bool {
	return s.wasCut.Load() || s.session.drained.Load() || s.session.mux.IsClosed()
}
