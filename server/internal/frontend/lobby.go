package frontend

import (
	"container/list"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// lobbyConnBytes is the memory allowed for a connection that has not logged in: its goroutines, TLS and the largest MQTT CONNECT.
	lobbyConnBytes = 128 << 10
	// The lobby gets a tenth of the memory limit, but room for at least minLobby connections.
	lobbyDivisor = 10
	minLobby     = 256
	// lobbyGrace is how long a connection may take to log in before a new one can displace it.
	lobbyGrace = 500 * time.Millisecond
	// lobbyWarnEvery is the least time between two warnings about a full lobby.
	lobbyWarnEvery = time.Minute
)

// Lobby holds the connections that no virtual host counts: those that have not logged in, and those that wait for their client to hang up.
//
// When it is full, a new connection displaces the oldest. Refusing the new one would let anybody lock all clients out with idle sockets.
// Displacing at once would let a crowd of honest clients push each other out, so the new one first waits until the oldest has had its time.
//
// The zero Lobby is ready to use, and a nil one counts nothing. It is safe for concurrent use.
type Lobby struct {
	mu     sync.Mutex
	order  list.List // of *waiting, oldest first
	places map[net.Conn]*list.Element
	left   chan struct{} // capacity 1
	warned time.Time
}

type waiting struct {
	base  net.Conn
	since time.Time
	owner interrupter // nil while nothing serves the connection
}

type interrupter interface{ Interrupt(reason error) }

// interruptFunc makes a function an interrupter.
type interruptFunc func()

// Interrupt calls f.
func (f interruptFunc) Interrupt(error) { f() }

func (w *waiting) close() {
	w.base.Close()
	if w.owner != nil {
		w.owner.Interrupt(ErrEnd) // it may be waiting without reading
	}
}

// Admit waits until there is room for another connection that has not logged in, for half a second at most, and then counts nc as one. It is
// called right after Accept, so that further clients wait in the kernel. memoryLimit is the broker's; 0 means none.
func (l *Lobby) Admit(nc net.Conn, memoryLimit int64, logger *slog.Logger) {
	base := baseOf(nc)
	if base == nil || memoryLimit == 0 {
		return
	}
	size := max(int(memoryLimit/lobbyDivisor/lobbyConnBytes), minLobby)
	for wait, left := l.makeRoom(size, logger); wait > 0; wait, left = l.makeRoom(size, logger) {
		select {
		case <-left:
		case <-time.After(wait):
		}
	}
	l.enter(base)
}

// OnDisplace has f called if a new connection displaces nc, until a [Conn] serves nc.
func (l *Lobby) OnDisplace(nc net.Conn, f func()) {
	l.onDisplace(baseOf(nc), interruptFunc(f))
}

// Dismiss stops counting an admitted connection that no [Conn] will serve.
func (l *Lobby) Dismiss(nc net.Conn) {
	l.leave(baseOf(nc))
}

// makeRoom closes connections until fewer than size are left. If the oldest is too young, it returns how long to wait, and a channel
// that signals when a connection has left.
func (l *Lobby) makeRoom(size int, logger *slog.Logger) (wait time.Duration, left <-chan struct{}) {
	var displaced []*waiting
	l.mu.Lock()
	for l.order.Len() >= size {
		oldest := l.order.Front().Value.(*waiting)
		if wait = lobbyGrace - time.Since(oldest.since); wait > 0 {
			break
		}
		l.leaveLocked(oldest.base)
		displaced = append(displaced, oldest)
	}
	warn := len(displaced) > 0 && time.Since(l.warned) > lobbyWarnEvery
	if warn {
		l.warned = time.Now()
	}
	left = l.left
	l.mu.Unlock()
	for _, w := range displaced {
		w.close()
	}
	if warn {
		logger.Warn("too many connections have not logged in; closing the oldest. The limit depends on --memory-limit", "limit", size)
	}
	return wait, left
}

// enter adds a connection, unless it is nil or there already.
func (l *Lobby) enter(base net.Conn) {
	if l == nil || base == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.places == nil {
		l.places, l.left = make(map[net.Conn]*list.Element), make(chan struct{}, 1)
	}
	if l.places[base] == nil {
		l.places[base] = l.order.PushBack(&waiting{base: base, since: time.Now()})
	}
}

// onDisplace records what serves a connection, if the connection is there. owner may be nil.
func (l *Lobby) onDisplace(base net.Conn, owner interrupter) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if place := l.places[base]; place != nil {
		place.Value.(*waiting).owner = owner
	}
}

// leave removes a connection, if it is there.
func (l *Lobby) leave(base net.Conn) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaveLocked(base)
}

func (l *Lobby) leaveLocked(base net.Conn) {
	if place := l.places[base]; place != nil {
		l.order.Remove(place)
		delete(l.places, base)
		chans.Signal(l.left)
	}
}

// baseOf returns the TCP socket or the multiplexed stream below a connection's layers, or nil. The lobby knows connections by it.
func baseOf(nc net.Conn) net.Conn {
	if tcp, ok := layer[*net.TCPConn](nc); ok {
		return tcp
	}
	stream, _ := nc.(Multiplexed)
	return stream
}
