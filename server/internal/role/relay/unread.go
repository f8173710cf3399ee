package relay

import (
	"encoding/binary"
	"net"
	"sync"
)

// Unread measures the input that relayed clients have sent and the leader has not read. The kernel holds that for a direct client, and
// yamux holds it on the heap. The zero value is ready to use.
type Unread struct{ sessions sync.Map }

// Memory estimates the heap that the input takes. Yamux rounds each frame up to a power of two, so the estimate is twice the input.
func (u *Unread) Memory() (bytes uint64) {
	for key := range u.sessions.Range {
		s := key.(*session)
		s.mu.Lock()
		for _, stream := range s.mu.streams {
			bytes += uint64(max(stream.unread.Load(), 0)) // the preamble may have arrived before the stream was listed
		}
		s.mu.Unlock()
	}
	return 2 * bytes
}

// meteredConn follows yamux's frames to count each stream's input, which the library does not report.
type meteredConn struct {
	net.Conn
	session *session

	header [frameHeader]byte // version, type, flags, stream id, length
	filled int               // bytes of header
	body   int               // bytes until the next header
}

func (c *meteredConn) Read(p []byte) (int, error) {
	const typeData = 0
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.session.heard.Store(true)
	}
	for rest := p[:n]; len(rest) > 0; {
		skipped := min(c.body, len(rest))
		copied := copy(c.header[c.filled:], rest[skipped:])
		c.body, c.filled, rest = c.body-skipped, c.filled+copied, rest[skipped+copied:]
		if c.filled < frameHeader {
			break
		}
		if c.filled = 0; c.header[1] != typeData {
			continue
		}
		c.body = int(binary.BigEndian.Uint32(c.header[8:]))
		if s := c.session.find(binary.BigEndian.Uint32(c.header[4:])); s != nil {
			s.unread.Add(int64(c.body))
		}
	}
	return n, err
}
