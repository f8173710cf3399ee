package switchboard

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Config describes a client's virtual host.
type Config struct {
	VHost  string
	Shards int
	// First is the shard that answers the client's Open.
	First int
	// Directory says where the streams are now.
	Directory func() *access.State
	// Dial connects to the leader of a shard, or returns nil. Its broker must answer nothing of the handshake before Open.
	Dial func(shard int) Conn
	// Opened is called when a broker has admitted the client, and counts it.
	Opened func()
}

// board is one client's connection.
type board struct {
	// Immutable.
	cfg     Config
	conn    net.Conn
	stream  *frontend.Stream
	out     sink
	workers sync.WaitGroup

	// Owned by the client's reader.
	in       *pump
	versions []byte    // the client's last CommandVersions, or nil
	beatAt   time.Time // when the links last got a heartbeat

	// mu is a leaf lock, and guards the rest.
	mu        sync.Mutex
	handshake [][]byte // the client's frames before Open, with its newest secret
	links     []*link  // by shard; nil while there is none
	ids       map[id]*holder
	ended     bool
}

// id names a publisher or a subscription.
type id struct {
	command wire.Key // DeclarePublisher or Subscribe
	number  uint8
}

// holder is the publisher or subscription that has an id.
type holder struct {
	link        *link
	stream      string
	correlation uint32 // of its request
	granted     bool
}

// Serve serves a client until its connection ends, and closes it. input has the bytes that were read so far, which include an Open.
func Serve(conn net.Conn, input []byte, cfg Config) {
	b := &board{cfg: cfg, conn: conn, stream: frontend.NewStream(conn), links: make([]*link, cfg.Shards), ids: make(map[id]*holder)}
	b.out.write = func(p []byte) {
		if b.stream.Write(p) != nil {
			b.abort()
		}
	}
	open, rest := b.takeHandshake(input)
	b.in = newPump(io.MultiReader(bytes.NewReader(rest), conn), b.stream.HungUp, b.abort)
	if b.open(cfg.First, open) {
		cfg.Opened()
		_ = b.in.run(b.route) // the shards log the end of their links
	}
	b.end()
	b.workers.Wait()
	if b.stream.CloseWrite() { // closing with unread input would reset the connection, and could cost the client its last frames
		conn.SetReadDeadline(time.Now().Add(frontend.LingerTimeout))
		_, _ = io.Copy(io.Discard, conn)
	}
	conn.Close()
}

// takeHandshake keeps the frames before Open. It returns Open, and the bytes after it.
func (b *board) takeHandshake(input []byte) (open, rest []byte) {
	for size := wire.Size(input); size > 0 && size <= len(input); size = wire.Size(input) {
		switch open, input = input[:size], input[size:]; wire.Parse(open).Key {
		case wire.Open:
			return open, input
		case wire.Heartbeat:
		default:
			b.handshake = append(b.handshake, bytes.Clone(open))
		}
	}
	return nil, nil
}

// end closes the links, and stops the client's reader. Frames that were read from the links still reach the client.
func (b *board) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.endLocked()
}

func (b *board) endLocked() {
	b.ended = true
	for _, l := range b.linksLocked() {
		l.conn.Close()
	}
	b.conn.SetReadDeadline(time.Unix(1, 0))
	b.conn.SetWriteDeadline(time.Now().Add(frontend.LastWriteTimeout))
}

// abort is end for a client that does not read.
func (b *board) abort() {
	b.end()
	b.stream.Abort()
}

func (b *board) linksLocked() []*link {
	return slices.DeleteFunc(slices.Clone(b.links), func(l *link) bool { return l == nil })
}

// beatEvery is less than the shortest interval of heartbeats.
const beatEvery = 500 * time.Millisecond

var heartbeat = wire.Append(nil, wire.Heartbeat)

// keepAlive tells all links that the client has sent something. It waits for none, because an idle link may lead to a node that hangs.
func (b *board) keepAlive() {
	if time.Since(b.beatAt) < beatEvery {
		return
	}
	b.beatAt = time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.linksLocked() {
		if l.out.TryLock() {
			b.workers.Go(func() {
				defer l.out.Unlock()
				l.out.write(heartbeat)
			})
		}
	}
}
