package relay

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-yamux/v5"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// maxFrame bounds how long one client occupies the connection. It holds a front end's batch of a little over 128 KiB, and takes one
	// system call. maxPayload is what remains after yamux's header.
	maxFrame    = 144 << 10
	frameHeader = 12
	maxPayload  = maxFrame - frameHeader
	// sessionStall ends a session whose other node reads nothing. Yamux may act after half of it.
	sessionStall = 30 * time.Second
)

// session is either end of the connection that carries all clients of one node to another.
type session struct {
	mux     *yamux.Session
	first   *yamux.Stream // carries the notices
	notices *noticeQueue
	window  window
	emptied chan struct{} // capacity 1; signalled when the last stream has closed

	draining, drained atomic.Bool // on the leader: the steps of the other node's stop
	heard             atomic.Bool // input has arrived since awaitSilence last looked

	mu struct {
		sync.Mutex
		streams map[uint32]*stream
		echoed  chan struct{} // closed by the answer to the probe that is under way; or nil
	}
}

// newSession starts a session on a connection, which it closes after an error. The caller must call run.
func newSession(conn net.Conn, dialed bool) (*session, error) {
	cfg := yamux.DefaultConfig()
	cfg.EnableKeepAlive, cfg.MeasureRTTInterval = false, time.Hour // TCP's keep-alive finds a dead machine, and wakes no process
	cfg.ConnectionWriteTimeout, cfg.LogOutput = sessionStall, io.Discard
	cfg.MaxIncomingStreams, cfg.MaxMessageSize = math.MaxUint32, maxFrame
	cfg.InitialStreamWindowSize, cfg.MaxStreamWindowSize = 8*maxWindow, 8*maxWindow
	start := yamux.Server
	if dialed {
		start = yamux.Client
	}
	s := &session{notices: newNoticeQueue(), emptied: make(chan struct{}, 1)}
	s.window.notices = s.notices
	s.mu.streams = make(map[uint32]*stream)
	mux, err := start(&meteredConn{Conn: conn, session: s}, cfg, nil)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s.mux = mux
	if dialed {
		s.first, err = mux.OpenStream(context.Background()) // the first stream does not wait
	} else {
		s.first, err = mux.AcceptStream()
	}
	if err != nil {
		return nil, errors.Join(err, mux.Close())
	}
	return s, nil
}

// open starts a stream.
func (s *session) open(ctx context.Context) (*stream, error) {
	var err error
	opened := make(chan *yamux.Stream)
	go func() { // yamux never forgets a stream whose opening was cancelled, so only the session's end may stop this
		var raw *yamux.Stream
		if raw, err = s.mux.OpenStream(context.Background()); errors.Is(err, yamux.ErrStreamsExhausted) { // after two billion clients
			s.mux.Close()
		}
		select {
		case opened <- raw:
		case <-ctx.Done():
			if err == nil {
				_ = raw.Reset()
			}
		}
	}()
	select {
	case raw := <-opened:
		if err != nil {
			return nil, err
		}
		return s.add(raw), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *session) add(raw *yamux.Stream) *stream {
	added := &stream{session: s, raw: raw, wasReset: make(chan struct{}, 1), credit: credit{window: &s.window, changed: make(chan struct{}, 1)}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.streams[raw.StreamID()] = added
	return added
}

func (s *session) find(id uint32) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.streams[id]
}

func (s *session) forget(closed *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.streams, closed.raw.StreamID())
	if len(s.mu.streams) == 0 {
		chans.Signal(s.emptied)
	}
}

func (s *session) hasStreams() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.streams) > 0
}

// sendProbe asks for an echo, unless an earlier probe is unanswered. The echo closes the result.
func (s *session) sendProbe() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.echoed == nil {
		s.mu.echoed = make(chan struct{})
		s.notices.send(notice{kind: noticeProbe})
	}
	return s.mu.echoed
}

// probe waits until a large packet has gone to the other node and back.
func (s *session) probe(ctx context.Context) error {
	select {
	case <-s.sendProbe():
		return nil
	case <-s.mux.CloseChan():
		return net.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *session) endProbe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.echoed != nil {
		close(s.mu.echoed)
		s.mu.echoed = nil
	}
}

// run sends and handles notices until the session ends. drain is nil on the node that has dialed, and must not block.
func (s *session) run(drain func(wait time.Duration)) {
	var sender sync.WaitGroup
	sender.Go(func() { s.notices.run(s.first, s.mux.CloseChan()) })
	defer sender.Wait()
	defer s.mux.Close()
	for input := bufio.NewReader(s.first); ; {
		n, err := readNotice(input)
		if err != nil {
			return
		}
		switch n.kind {
		case noticeProbe:
			s.notices.send(notice{kind: noticeEcho})
		case noticeEcho:
			s.endProbe()
		case noticeWindow:
			s.notices.setPeerWindow(int(n.value))
		case noticeDrain:
			if drain != nil && !s.draining.Swap(true) {
				drain(time.Duration(n.value) * time.Millisecond)
			}
		default:
			if named := s.find(n.stream); named != nil {
				named.handle(n)
			}
		}
	}
}
