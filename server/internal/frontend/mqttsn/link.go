package mqttsn

import (
	"bufio"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
)

const (
	maxPacket  = 65_000 // from the broker; it then fits into a datagram
	maxBacklog = 64 << 10
)

// link is an MQTT connection to the broker. The gateway's lock guards its fields.
type link struct {
	conn    net.Conn
	changed sync.Cond
	backlog []byte // waits to be written
	closing bool
	done    chan struct{}

	answers []wire.Packet // to the client, one for each save that the broker has yet to confirm
	sleeps  bool          // the broker was told that the client sleeps
	left    bool          // the client has sent DISCONNECT, and gets its answer when the broker has closed the link
	fetched bool          // the broker was allowed to deliver
}

// brokerEnd is the broker's end of a link.
type brokerEnd struct {
	net.Conn
	local, remote net.Addr
}

func (c brokerEnd) LocalAddr() net.Addr  { return c.local }
func (c brokerEnd) RemoteAddr() net.Addr { return c.remote }

// dial starts a link once the one before it, if any, has ended: a takeover would publish the will. receive is called with the lock held
// for each packet, and at last with nil.
func (g *Gateway) dial(from netip.AddrPort, connect mqtt.Connect, before *link, receive func(*link, *mqtt.Packet)) *link {
	connect.Version, connect.HasUser, connect.HasPassword, connect.User, connect.Password = mqtt.V5, true, true, []byte(g.cfg.User), []byte(g.cfg.Password)
	ours, theirs := net.Pipe()
	l := &link{conn: ours, changed: sync.Cond{L: &g.mu}, backlog: mqtt.AppendConnect(nil, &connect), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		if before != nil {
			<-before.done
		}
		select {
		case g.accepted <- brokerEnd{theirs, g.Addr(), net.TCPAddrFromAddrPort(from)}:
			go l.writeBacklog()
			l.read(receive)
		case <-g.closed:
		}
		ours.Close()
		g.mu.Lock()
		defer g.mu.Unlock()
		l.closing = true
		l.changed.Broadcast()
		receive(l, nil)
	}()
	return l
}

func (l *link) read(receive func(*link, *mqtt.Packet)) {
	var p mqtt.Packet
	packets := bufio.NewScanner(l.conn)
	packets.Buffer(make([]byte, 256), 2*sensor.MaxPacket)
	packets.Split(mqtt.SplitInto(&p, mqtt.V5, sensor.MaxPacket))
	for packets.Scan() {
		l.changed.L.Lock()
		receive(l, &p)
		l.changed.L.Unlock()
	}
}

func (l *link) writeBacklog() {
	for last := false; !last; {
		l.changed.L.Lock()
		for len(l.backlog) == 0 && !l.closing {
			l.changed.Wait()
		}
		data := l.backlog
		l.backlog, last = nil, l.closing
		l.changed.L.Unlock()
		_, _ = l.conn.Write(data) // the reader notices a closed connection
	}
}

// hasRoom reports whether a client's request may be passed on. One that is not counts as lost, and is sent again.
func (l *link) hasRoom() bool { return len(l.backlog) < maxBacklog && len(l.answers) < maxRequests }

func (l *link) write(packet []byte) {
	if !l.closing {
		l.backlog = append(l.backlog, packet...)
		l.changed.Broadcast()
	}
}

func (l *link) ack(kind mqtt.Type, id uint16, code mqtt.ReasonCode) {
	l.write(mqtt.AppendAck(nil, mqtt.V5, mqtt.Ack{Type: kind, ID: id, Code: code}))
}

// disconnect ends the link, which may be nil, after its backlog.
func (l *link) disconnect(d mqtt.Disconnect) {
	if l != nil && !l.closing {
		l.write(mqtt.AppendDisconnect(nil, mqtt.V5, &d))
		l.closing = true
		_ = l.conn.SetReadDeadline(time.Now().Add(lifetime)) // fails only if it has ended
	}
}
