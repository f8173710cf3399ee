package relay

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-yamux/v5"

	"github.com/millrace-mq/millrace/server/internal/chans"
)

const (
	// maxFrame bounds how long one client occupies the connection. maxPayload is what remains after yamux's header.
	maxFrame    = 64 << 10
	frameHeader = 12
	maxPayload  = maxFrame - frameHeader
	// sessionStall ends a session whose other node reads nothing. Yamux may act after half of it.
	sessionStall = 30 * time.Second
)

// The first byte of a stream says what it is for.
const (
	streamClient = iota + 1
	streamProbe
)

// The first stream of a session carries notices instead: a kind in one byte, and a value in four. Unknown kinds are ignored.
const (
	noticeHangUp = iota + 1 // the sender has ended the stream with this id
	noticeCut               // likewise, by [stream.cut]
	noticeDrain             // the sender is stopping, and waits this many ms for its clients' acks
)

// session is either end of the connection that carries all clients of one node to another.
type session struct {
	mux     *yamux.Session
	notices *yamux.Stream
	turn    chan struct{} // capacity 1; full while a notice is written
	emptied chan struct{} // capacity 1; signalled when the last stream has closed

	draining, drained atomic.Bool // on the leader: the steps of the other node's stop

	mu struct {
		sync.Mutex
		streams map[uint32]*stream
	}
}

// newSession starts a session on a connection, which it closes after an error.
func newSession(conn net.Conn, dialed bool) (*session, error) {
	cfg := yamux.DefaultConfig()
	cfg.EnableKeepAlive, cfg.MeasureRTTInterval = false, time.Hour // TCP's keep-alive finds a dead machine, and wakes no process
	cfg.ConnectionWriteTimeout, cfg.LogOutput = sessionStall, io.Discard
	cfg.MaxIncomingStreams, cfg.MaxStreamWindowSize = math.MaxUint32, maxWindow
	cfg.MaxMessageSize, cfg.ReadBufSize = maxFrame, 2*maxFrame
	start := yamux.Server
	if dialed {
		start = yamux.Client
	}
	s := &session{turn: make(chan struct{}, 1), emptied: make(chan struct{}, 1)}
	s.mu.streams = make(map[uint32]*stream)
	mux, err := start(&meteredConn{Conn: conn, session: s}, cfg, new(windowBudget).newWindow)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s.mux = mux
	if dialed {
		s.notices, err = mux.OpenStream(context.Background()) // the first stream does not wait
	} else {
		s.notices, err = mux.AcceptStream()
	}
	if err != nil {
		return nil, errors.Join(err, mux.Close())
	}
	return s, nil
}

// open starts a stream. The caller must write its first byte.
func (s *session) open(ctx context.Context) (net.Conn, error) {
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
	added := &stream{session: s, raw: raw}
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
	if delete(s.mu.streams, closed.raw.StreamID()); len(s.mu.streams) == 0 {
		chans.Signal(s.emptied)
	}
}

func (s *session) hasStreams() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.streams) > 0
}

// notify sends a notice, unless the session has ended.
func (s *session) notify(kind byte, value uint32) {
	s.turn <- struct{}{}
	_, _ = s.notices.Write(binary.BigEndian.AppendUint32([]byte{kind}, value))
	<-s.turn
}

// readNotices handles notices until the session ends. drain is nil on the node that has dialed, and must not block.
func (s *session) readNotices(drain func(wait time.Duration)) {
	defer s.mux.Close()
	var notice [5]byte
	for {
		if _, err := io.ReadFull(s.notices, notice[:]); err != nil {
			return
		}
		kind, value := notice[0], binary.BigEndian.Uint32(notice[1:])
		switch named := s.find(value); {
		case kind == noticeHangUp && named != nil:
			named.hungUp.Store(true)
		case kind == noticeCut && named != nil:
			named.wasCut.Store(true)
		case kind == noticeDrain && drain != nil && !s.draining.Swap(true):
			drain(time.Duration(value) * time.Millisecond)
		}
	}
}
