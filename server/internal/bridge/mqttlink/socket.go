package mqttlink

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	writeStep = 64 << 10
	// slowestByte is the time that a byte may take on its way.
	slowestByte = time.Millisecond / 2
)

// socket is a connection whose timeouts measure progress, so that a large message can cross a slow network.
type socket struct {
	net.Conn
	patience time.Duration // for the next bytes; 0 is forever; owned by the reader

	writing sync.Mutex
	// arrivesBy is when all large writes must have arrived, in Unix ns. Until then a PINGREQ may wait behind one.
	arrivesBy atomic.Int64
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	for {
		began := time.Now()
		var deadline time.Time
		if s.patience > 0 {
			deadline = began.Add(s.patience)
		}
		_ = s.SetReadDeadline(deadline) // the read reports a closed connection
		n, err := s.Conn.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || began.Add(s.patience/2).UnixNano() > s.arrivesBy.Load() {
			return n, err
		}
	}
}

func (s *socket) writeAll(packets []byte) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if takes := time.Duration(len(packets)) * slowestByte; takes > time.Second {
		s.arrivesBy.Store(max(s.arrivesBy.Load(), time.Now().Add(takes).UnixNano()))
	}
	for step := range slices.Chunk(packets, writeStep) {
		_ = s.SetWriteDeadline(time.Now().Add(timeout)) // the write reports a closed connection
		if _, err := s.Write(step); err != nil {
			return err
		}
	}
	return nil
}
