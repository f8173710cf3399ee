package switchboard

import (
	"bytes"
	"maps"

	"github.com/millrace-mq/millrace/internal/schema"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// link is a connection to one shard.
type link struct {
	// Immutable.
	board *board
	shard int
	conn  Conn
	out   sink

	// Guarded by the board's lock.
	requests int              // whose responses the client waits for
	repeats  map[wire.Key]int // requests that another link answers
	renewal  []byte           // the client's last SASLAuthenticate, until its response
	closing  bool             // it has been sent the client's Close
}

// open opens a link, and reports whether the shard has admitted the client. The client gets the response only if its Open is given.
func (b *board) open(shard int, open []byte) bool {
	conn := b.cfg.Dial(shard)
	if conn == nil {
		return false
	}
	l := &link{board: b, shard: shard, conn: conn, repeats: make(map[wire.Key]int)}
	l.out.write = func(p []byte) { _, _ = conn.Write(p) }
	if b.versions != nil {
		l.repeats[wire.CommandVersions]++
	}
	asked := wire.Parse(open)
	b.mu.Lock()
	frames := wire.Append(bytes.Join(b.handshake, nil), wire.Open, asked.Uint32(), schema.ShardName(b.cfg.VHost, shard))
	if b.links[shard] = l; b.ended {
		conn.Close()
	}
	b.mu.Unlock()
	admitted := make(chan bool, 1)
	b.workers.Go(func() { l.read(admitted, open != nil) })
	b.in.send(&l.out, append(frames, b.versions...))
	return <-admitted
}

// read passes the shard's frames to the client. It sends the result of Open to admitted, or closes that.
func (l *link) read(admitted chan<- bool, first bool) {
	defer close(admitted)
	b, opened := l.board, false
	err := newPump(l.conn, l.conn.HungUp, b.abort).run(func(frame []byte) *sink {
		f := wire.Parse(frame)
		if opened {
			return l.route(&f)
		}
		f.Uint32()
		isOpen := f.Key == wire.Open|wire.Response
		opened = true
		if admitted <- isOpen && wire.Code(f.Uint16()) == wire.OK; first && isOpen {
			return &b.out
		}
		return nowhere()
	})
	l.conn.Close()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.links[l.shard] = nil; err == errCut || !l.closing && (l.busyLocked() || len(b.linksLocked()) == 0) {
		b.endLocked()
	}
}

func (l *link) busyLocked() bool {
	for _, h := range l.board.ids {
		if h.link == l {
			return true
		}
	}
	return l.requests > 0
}

// route notes what a frame of the shard means for the ids and the requests.
func (l *link) route(f *wire.Frame) *sink {
	b, command := l.board, f.Key&^wire.Response
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case f.Key == wire.Close:
		l.requests++ // so its end closes the client's connection
	case command == wire.Close: // see board.close
		return nil
	case f.Key == wire.MetadataUpdate:
		_, stream := f.Uint16(), f.Text()
		maps.DeleteFunc(b.ids, func(_ id, h *holder) bool { return h.link == l && h.granted && h.stream == stream })
	case f.Key == command || command == wire.Credit: // no request waits for these
	case l.repeats[command] > 0:
		l.repeats[command]--
		return nowhere()
	default:
		l.requests--
		l.answeredLocked(command, f.Uint32(), wire.Code(f.Uint16()) == wire.OK)
	}
	return &b.out
}

func (l *link) answeredLocked(command wire.Key, correlation uint32, ok bool) {
	b := l.board
	for id, h := range b.ids {
		if id.command == command && h.link == l && !h.granted && h.correlation == correlation {
			if h.granted = true; !ok {
				delete(b.ids, id)
			}
		}
	}
	if command == wire.SASLAuthenticate && ok && l.renewal != nil {
		for i, frame := range b.handshake {
			if wire.Parse(frame).Key == command {
				b.handshake[i] = l.renewal
			}
		}
		l.renewal = nil
	}
}
